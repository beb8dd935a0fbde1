# Compiles all that is here, and makes a component of it. requirements.txt names the two tools.
NAME ?= notify
WIT ?= wit

# Any Clang with a C library for WASI will do. More stack than this is memory that each run takes.
CC = python3 -m ziglang cc -target wasm32-wasi
CFLAGS = -std=c17 -Wall -Wextra -Wno-missing-field-initializers -Oz -flto -DNDEBUG
LDFLAGS = -mexec-model=reactor -s -Wl,-z,stack-size=131072

$(NAME).wasm: $(wildcard *.c *.h) $(MAKEFILE_LIST)
	mkdir -p target
	$(CC) $(CFLAGS) $(LDFLAGS) $(wildcard *.c) -o target/module.wasm
	wasm-tools component embed --world picored:handler/handler $(WIT) target/module.wasm -o target/typed.wasm
	@wasm-tools component new target/typed.wasm -o $@ || { echo >&2 'If that wants wasi_snapshot_preview1: something here' \
	    'opens, reads or prints, as printf and assert do. A handler has picored_warn instead.'; exit 1; }
