module picored

go 1.24
