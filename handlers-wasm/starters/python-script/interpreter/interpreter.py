"""CPython as a WASI command that understands `-c TEXT ARGUMENT...`. get-python.sh builds it with componentize-py.

The top level of this file runs once, during the build, and each run starts from a copy of the resulting state.
componentize-py gives that copy the run's own arguments and environment, and seeds `random` again.
"""

import atexit
import gc
import importlib
import io
import logging
import sys
import time
import traceback
from types import ModuleType

import picored_ssl
import picored_stdlib
from wit_world import exports
from wit_world.imports.exit import exit_with_code

EXIT_FAILURE = 1
EXIT_PERMANENT = 78

# The imports of the prelude, and other modules that are common in handlers. Any other module of the standard library is
# compiled in each run that imports it. A package from requirements.txt can be imported only if it is listed here.
# Do not add a module that keeps a random number or the time from its import, because all runs would share it.
PRELOADED = (
    "base64",
    "dataclasses",
    "datetime",
    "decimal",
    "hmac",
    "http.client",
    "ipaddress",
    "json",
    "secrets",
    "typing",
    "urllib.request",
    "uuid",
)


def buffered(descriptor: int, errors: str, line_buffering: bool) -> io.TextIOWrapper:
    raw = io.FileIO(descriptor, "w", closefd=False)
    return io.TextIOWrapper(io.BufferedWriter(raw), "utf-8", errors, line_buffering=line_buffering)


# componentize-py's own streams have no buffer, so they drop the rest of a partial write. That would cut a call off at 8 KiB.
STDOUT = buffered(1, "surrogateescape", line_buffering=False)
STDERR = buffered(2, "backslashreplace", line_buffering=True)


def execute(text: str) -> int:
    """Runs the text as the module `__main__`, and returns the exit code."""
    main = sys.modules["__main__"] = ModuleType("__main__")
    try:
        exec(compile(text, "<string>", "exec"), vars(main))
    except SystemExit as end:
        return exit_code(end)
    except BaseException as error:
        script_frames = error.__traceback__.tb_next if error.__traceback__ else None
        traceback.print_exception(type(error), error, script_frames)
        return EXIT_FAILURE
    return 0


def exit_code(end: SystemExit) -> int:
    if end.code is None:
        return 0
    if isinstance(end.code, int):
        # WASI's codes have one byte. Cut to that, 256 would count as a success.
        return end.code if 0 <= end.code <= 255 else 255

    print(end.code, file=sys.stderr)
    return EXIT_FAILURE


def shut_down() -> None:
    """Runs the exit hooks and the script's finalizers, because componentize-py never ends the interpreter."""
    atexit._run_exitfuncs()

    sys.modules.pop("__main__", None)
    gc.collect()

    for stream in sys.stdout, sys.stderr, STDOUT, STDERR:
        if hasattr(stream, "flush") and not getattr(stream, "closed", False):
            stream.flush()


class Run(exports.Run):
    def run(self) -> None:
        if len(sys.argv) < 3 or sys.argv[1] != "-c":
            print('this Python has no option but -c: write args = ["-c", { file = "SCRIPT.py" }]', file=sys.stderr)
            exit_with_code(EXIT_PERMANENT)

        text = sys.argv[2]
        sys.orig_argv = sys.argv
        sys.argv = ["-c", *sys.argv[3:]]
        # Otherwise a log record's `relativeCreated` would count from the build.
        vars(logging)["_startTime"] = time.time_ns()

        code = execute(text)
        shut_down()
        exit_with_code(code)


# Packages such as PyJWT import `ssl`. urllib must not see the stand-in, or it would open HTTPS connections itself.
importlib.import_module("urllib.request")
sys.modules["ssl"] = picored_ssl
picored_stdlib.randomize_sqlite()

for name in PRELOADED:
    importlib.import_module(name)
picored_stdlib.preserve()
vars(sys).update(stdout=STDOUT, __stdout__=STDOUT, stderr=STDERR, __stderr__=STDERR)

# Otherwise the garbage collector would write to all of these objects in each run, and the kernel would copy their pages.
gc.collect()
gc.freeze()
