# Compiles all C files and wraps them in a component. requirements.txt lists the two tools.
NAME ?= notify
WIT ?= wit
SOURCES ?= $(wildcard *.c *.h)

# Any Clang with a C library for WASI works. A larger stack costs memory in every run.
CC = python3 -m ziglang cc -target wasm32-wasi
CFLAGS = -std=c17 -Wall -Wextra -Werror -Wno-missing-field-initializers -Oz -flto -DNDEBUG
LDFLAGS = -mexec-model=reactor -s -Wl,-z,stack-size=131072

# setjmp and longjmp need WebAssembly exceptions, whose flags Zig does not pass to link-time optimization.
SETJMP = no
ifeq ($(SETJMP),yes)
CFLAGS += -fno-lto -mexception-handling -mllvm -wasm-enable-sjlj -mllvm -wasm-use-legacy-eh=false
endif

$(NAME).wasm: $(SOURCES) $(MAKEFILE_LIST)
	mkdir -p target
	$(CC) $(CFLAGS) $(LDFLAGS) $(filter %.c,$(SOURCES)) -o target/module.wasm
	wasm-tools component embed --world picored:handler/handler $(WIT) target/module.wasm -o target/typed.wasm
	@wasm-tools component new target/typed.wasm -o $@ || { echo >&2 'If the error names wasi_snapshot_preview1, the code' \
	    'uses files or standard streams, as printf and assert do. Use picored_warn instead.'; exit 1; }
