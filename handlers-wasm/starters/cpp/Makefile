# Compiles all C++ files and wraps them in a component. requirements.txt lists the two tools.
NAME ?= notify

ZIG = python3 -m ziglang
ZIG_LIB = $(shell python3 -c 'import ziglang; print(ziglang.__path__[0])')/lib
COMMON = -target wasm32-wasi -Oz -DNDEBUG -mexception-handling -fwasm-exceptions -mllvm -wasm-use-legacy-eh=false
CXXFLAGS = $(COMMON) -std=c++23 -Wall -Wextra -Werror -Ipicored
# A larger stack costs memory in every run.
LDFLAGS = -mexec-model=reactor -s -Wl,-z,stack-size=131072

# The runtime for exceptions comes first, or the linker would take the library's stubs.
RUNTIME = target/picored/exceptions.o target/unwind.o target/contract.o
OBJECTS = $(RUNTIME) $(filter-out $(RUNTIME),$(patsubst %.cpp,target/%.o,$(wildcard *.cpp picored/*.cpp)))
MAKEFLAGS += -j4

$(NAME).wasm: $(OBJECTS)
	$(ZIG) c++ $(COMMON) $(LDFLAGS) $^ -o target/module.wasm
	wasm-tools component embed --world picored:handler/handler wit target/module.wasm -o target/typed.wasm
	@wasm-tools component new target/typed.wasm -o $@ || { echo >&2 'If the error names wasi_snapshot_preview1, the code' \
	    'opens files or sleeps. Use picored::local for files, and picored::http::wait to sleep.'; exit 1; }

target/%.o: %.cpp $(wildcard *.h *.hpp picored/*.h picored/*.hpp) Makefile | target/picored
	$(ZIG) c++ $(CXXFLAGS) -c $< -o $@

target/picored/exceptions.o: CXXFLAGS += -w -I$(ZIG_LIB) -I$(ZIG_LIB)/libcxx/src -I$(ZIG_LIB)/libunwind/include

target/unwind.o: Makefile | target/picored
	$(ZIG) cc $(COMMON) -w -D_LIBUNWIND_HIDE_SYMBOLS -I$(ZIG_LIB)/libunwind/include \
	    -c $(ZIG_LIB)/libunwind/src/Unwind-wasm.c -o $@

target/contract.o: picored/contract.c Makefile | target/picored
	$(ZIG) cc $(COMMON) -c $< -o $@

target/picored:
	mkdir -p $@
