"""Runs once inside CPython for WASI, and leaves it in the state that make.py stores.

This text becomes part of the snapshot, so any change to it changes the checksum in get-python.sh.
"""

import gc
import importlib
import logging
import os
import random
import sys
import time
import types

# The imports of the SDK, and other modules that are common in handlers. The rest of the library is imported on demand.
PRELOADED = (
    "base64",
    "dataclasses",
    "datetime",
    "decimal",
    "encodings.idna",
    "hmac",
    "http.client",
    "ipaddress",
    "json",
    "secrets",
    "traceback",
    "typing",
    "urllib.request",
    "uuid",
)


def read_environment() -> None:
    # `posix` copies the C library's environment when it is imported, and `os.environ` wraps that first copy.
    original = sys.modules.pop("posix")
    original.environ.update(importlib.import_module("posix").environ)
    sys.modules["posix"] = original


class RunStart:
    """Renews the state that modules read only on import.

    CPython replaces `sys.argv` before it executes a script, which deletes this object. Unlike code in the prelude, that
    also works for a script that has an older prelude or none.
    """

    def __del__(self) -> None:
        random.seed()
        read_environment()
        vars(logging)["_startTime"] = time.time()


class ExitWithoutShutdown(SystemExit):
    """Calls `os._exit(0)` when CPython asks for the exit code.

    By then the stack is unwound. A direct call would leave this file's frames at the bottom of every later stack.
    """

    code = property(os._exit)

    def __index__(self) -> int:
        return 0


for name in PRELOADED:
    importlib.import_module(name)
vars(sys)["argv"] = [RunStart()]
# Each run adds this entry again.
sys.path.remove("")

# Otherwise the garbage collector would write to all of these objects in each run, and the kernel would copy their pages.
gc.collect()
gc.freeze()

# The script's globals must not be frozen, or its objects would not be finalized at the exit.
main = types.ModuleType("__main__")
vars(main).update(vars(sys.modules["__main__"]))
sys.modules["__main__"] = main
del main

raise ExitWithoutShutdown
