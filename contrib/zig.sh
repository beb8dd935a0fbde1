# shellcheck shell=bash
# Part of contrib/build and contrib/notices: installs Zig, which provides musl and the linker, and adds it to the PATH.
#
# Measure the daemon's memory before you raise the version. Zig 0.17 replaces musl's allocator with one that keeps freed memory.
[ -x target/tools/zig/bin/pip ] || python3 -m venv target/tools/zig >&2
PATH=$PWD/target/tools/zig/bin:$PATH
pip install --quiet --disable-pip-version-check cargo-zigbuild==0.24.1 ziglang==0.15.2 >&2
