#!/bin/sh
# Builds the Go package in the current folder into a component. `picored handler build` runs it.
#
# Usage: sdk/build.sh COMPONENT
set -eu
sdk=$(dirname "$0")
mkdir -p target

GOOS=wasip1 GOARCH=wasm go build -buildmode=c-shared -buildvcs=false -trimpath -ldflags=-s -o target/module.wasm .
wasm-tools component embed --world picored:handler/handler wit target/module.wasm -o target/typed.wasm
wasm-tools component embed --world wasi:cli/imports wit "$sdk/adapter.wat" -o target/adapter.wasm
wasm-tools component new target/typed.wasm --adapt wasi_snapshot_preview1=target/adapter.wasm -o "$1"
