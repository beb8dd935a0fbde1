module notify

go 1.24

require picored v0.0.0

replace picored => ./sdk
