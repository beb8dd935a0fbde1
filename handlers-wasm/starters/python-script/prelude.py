"""Runs the script in the next argument as a picored handler. The script can import this file as `prelude`.

`urllib.request` sends through picored, `print` writes to the log, and an uncaught exception decides how the run fails.
Before the script, the arguments `--module NAME TEXT` add a module that it can import.

For `{"sdk": "prelude.py"}` in description.json, a build packs picored's own version of this file, so that fixes come with
an upgrade. A project's copy then only serves the editor, and tells picored the project's language.
"""

import base64
import functools
import http.client
import io
import json
import sys
import urllib.request
from typing import Any
from urllib.error import HTTPError, URLError
from urllib.response import addinfourl

SCRIPT = "handler.py"
# picored sets these headers itself.
OWN_HEADERS = ("connection", "content-length", "transfer-encoding")
MAX_CAUSES = 10

# The input of this run: `event`, `config`, `node`, `members`, `apps`, `instances` and `values`.
run: dict[str, Any] = json.loads(input())

_source = ""
_calls = sys.stdout
_result: dict[str, Any] = {"text": "done"}


class Permanent(Exception):
    """Fails the run without a retry."""


class Failure(Exception):
    """Fails the run with these keys of the result: `text`, and optionally `permanent` or `retry_after_ms`."""

    def __init__(self, result: dict[str, Any]) -> None:
        super().__init__(result["text"])
        self.result = result


class _HostError(URLError):
    """A request that has got no response."""

    def __init__(self, kind: str, reason: str) -> None:
        super().__init__(f"{kind}: {reason}")
        self.kind = kind


def required(key: str) -> str:
    """A setting that the operator must have written."""
    if not run["config"].get(key):
        raise Permanent(f"config key `{key}` is missing: set it in the handler's config")
    return str(run["config"][key])


def app() -> str:
    """The setting `app`, or else the only application that has addresses to publish."""
    if run["config"].get("app") or len(run["apps"]) > 1:
        return required("app")
    if not run["apps"]:
        sys.exit("no application has an address to publish")
    return str(next(iter(run["apps"])))


def addresses() -> list[str]:
    """The addresses to publish for `app()`, each once. If there are none, the run is retried."""
    if app() not in run["apps"]:
        sys.exit(f"this handler sees no address to publish for `{app()}`")
    return list(dict.fromkeys(endpoint["address"] for endpoint in run["apps"][app()]["endpoints"]))


def instances(application: str | None = None) -> list[dict[str, Any]]:
    """An application on each server that has it: `member`, `health`, `published`, `since`, `reason` and `tags`.

    The default is the setting `app`, or else the only application. If no server has it, the run is retried."""
    if "instances" not in run:
        raise Permanent("this picored does not report the health of each server: upgrade it")
    known = run["instances"]
    if not known:
        sys.exit("this handler sees no application")

    if application is None:
        application = required("app") if run["config"].get("app") or len(known) > 1 else next(iter(known))
    if application not in known:
        sys.exit(f"this handler sees no server with `{application}`")
    return list(known[application])


def report(text: str, attributes: list[tuple[str, str]] | None = None, changed: bool | None = None) -> None:
    """Sets the outcome of a successful run. By default it counts as changed after any write."""
    _result.update(text=text, attributes=attributes)
    if changed is not None:
        _result["changed"] = changed


def call(message: dict[str, Any]) -> dict[str, Any]:
    """Makes a call, such as `{"file": {...}}`, and returns its answer. Check the answer's `ok`."""
    print(json.dumps(message), file=_calls, flush=True)
    answer: dict[str, Any] = json.loads(sys.stdin.readline())
    if answer.get("changed") or message.get("http", {}).get("method", "GET") not in ("GET", "HEAD", "OPTIONS"):
        _result.setdefault("changed", True)
    return answer


class _Response(addinfourl):
    def __init__(self, url: str, answer: dict[str, Any]) -> None:
        headers = http.client.HTTPMessage()
        for key, value in answer["headers"].items():
            # A cookie can contain a comma, so the joined header cannot be split.
            for line in answer.get("cookies", [value]) if key == "set-cookie" else [value]:
                headers[key] = line

        body = answer["body"].encode() if "body" in answer else base64.b64decode(answer["body_base64"])
        super().__init__(io.BytesIO(body), headers, url, answer["status"])
        self.msg = self.reason = http.client.responses.get(answer["status"], "")
        self.getheader, self.getheaders = headers.get, headers.items


class _Transport(urllib.request.BaseHandler):
    """Replaces urllib's lowest layer. Redirects and errors remain urllib's own."""

    def __init__(self, *arguments: object, **options: object) -> None:
        """Ignores a `context`, because picored makes the TLS connection and verifies it."""

    def http_open(self, request: urllib.request.Request) -> _Response:
        headers = {key: str(value) for key, value in request.header_items() if key.lower() not in OWN_HEADERS}
        headers.setdefault("User-agent", "Python-urllib")
        if request.data is not None:
            headers.setdefault("Content-type", "application/x-www-form-urlencoded")

        data: Any = request.data or b""
        if isinstance(data, str):
            raise TypeError("the data of a request must be bytes: use .encode()")
        body = base64.b64encode(data if isinstance(data, bytes | bytearray) else b"".join(data)).decode()

        url = request.full_url.partition("#")[0]
        answer = call({"http": {"method": request.get_method(), "url": url, "headers": headers, "body_base64": body}})
        if "error" in answer:
            raise _HostError(answer["error"], answer["reason"])
        return _Response(url, answer)

    https_open = http_open


@functools.cache
def quote_of(error: HTTPError) -> str:
    """The start of an error's body, as one line. It is cached, because a body can be read only once."""
    return "" if error.closed else " ".join(error.read(200).decode(errors="replace").split())


def _status_failure(error: HTTPError) -> dict[str, Any]:
    # The query is left out, because it may be confidential.
    text = f"{error.url.partition('?')[0]}: status {error.code}: {quote_of(error)}".removesuffix(": ")

    seconds = (error.headers.get("retry-after") or "").strip()
    if error.code in (429, 503) and seconds.isdecimal():
        return {"text": text, "retry_after_ms": min(int(seconds), 86400) * 1000}
    return {"text": text, "permanent": error.code < 500 and error.code not in (408, 429)}


def _script_failure(error: Exception, source: str) -> dict[str, Any]:
    # Most runs succeed, and imports take time.
    import linecache
    import traceback

    linecache.cache[SCRIPT] = (len(source), None, source.splitlines(keepends=True), SCRIPT)
    stack = error.__traceback__.tb_next if error.__traceback__ else None
    traceback.print_exception(type(error), error, stack)

    lines = [line for frame, line in traceback.walk_tb(stack) if frame.f_code.co_filename == SCRIPT]
    place = f"{SCRIPT}:{lines[-1]}" if lines else SCRIPT
    failure = {"text": f"{place}: {type(error).__name__}: {error}"[:1000]}
    if isinstance(error, NameError | SyntaxError | ImportError):
        failure["error_kind"] = "code"
    elif isinstance(error, TypeError | AttributeError | LookupError):
        failure["error_kind"] = "input"
    return failure


def _refusal_behind(error: BaseException) -> _HostError | None:
    """Finds a request that picored will never send, also if a library has wrapped its exception."""
    for _ in range(MAX_CAUSES):
        if isinstance(error, _HostError) and error.kind in ("denied", "invalid"):
            return error
        error = error.__cause__ or error.__context__ or error
    return None


def failure_of(error: Exception) -> dict[str, Any]:
    """The result of a run that ends with this exception."""
    if isinstance(error, Failure):
        return error.result
    if isinstance(error, Permanent):
        return {"text": str(error), "permanent": True}
    if isinstance(error, HTTPError):
        return _status_failure(error)
    if refusal := _refusal_behind(error):
        return {"text": str(refusal.reason), "permanent": True}
    if isinstance(error, URLError):
        return {"text": str(error.reason)}
    return _script_failure(error, _source)


def _add_module(name: str, source: str) -> None:
    module = sys.modules[name] = type(sys)(name)
    exec(compile(source, f"{name}.py", "exec"), vars(module))


def _execute(source: str) -> dict[str, Any] | None:
    """Runs the script, and returns its failure, if any."""
    script = sys.modules["__main__"] = type(sys)("__main__")
    try:
        exec(compile(source, SCRIPT, "exec"), vars(script))
    except SystemExit as end:
        if end.code not in (None, 0):
            raise
    except Exception as error:
        return failure_of(error)
    return None


if __name__ == "__main__":
    sys.modules["prelude"] = sys.modules["__main__"]
    vars(urllib.request).update(HTTPHandler=_Transport, HTTPSHandler=_Transport)
    # On standard output, a printed dictionary would be taken for a call.
    sys.stdout = sys.stderr

    while sys.argv[1] == "--module":
        _add_module(sys.argv[2], sys.argv[3])
        del sys.argv[1:4]

    _source = sys.argv.pop(1)
    _failure = _execute(_source)
    print(json.dumps({"result": _failure or _result}), file=_calls, flush=True)
    sys.exit(1 if _failure else 0)
