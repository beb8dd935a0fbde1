# Compiles the handler with the SDK and wraps it in a component. requirements.txt lists the two tools.
NAME ?= notify

# ReleaseSafe keeps the checks for overflow and bounds. A larger stack costs memory in every run.
ZIG = python3 -m ziglang
ZIGFLAGS = -target wasm32-freestanding -O ReleaseSafe -fstrip -fno-entry -rdynamic --stack 131072

$(NAME).wasm: $(shell find . -name '*.zig' -not -path './.*') $(MAKEFILE_LIST)
	mkdir -p target
	$(ZIG) build-exe $(ZIGFLAGS) --dep handler -Mpicored=picored/picored.zig --dep picored -Mhandler=handler.zig \
	    -femit-bin=target/module.wasm
	wasm-tools component embed --world picored:handler/handler wit target/module.wasm -o target/typed.wasm
	wasm-tools component new target/typed.wasm -o $@
