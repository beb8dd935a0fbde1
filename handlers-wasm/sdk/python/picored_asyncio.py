"""An event loop for asyncio that sleeps in the host's `http.wait`. The standard loop needs sockets."""

import asyncio
import math

from componentize_py_types import Err, Ok
from wit_world.imports import http

MAX_WAIT = 0xFFFFFFFF  # milliseconds

# The unfinished requests, by their numbers.
_pending: dict[int, asyncio.Future[Ok[http.Response] | Err[http.Error]]] = {}


async def exchange(request: http.Request) -> Ok[http.Response] | Err[http.Error]:
    """Sends a request while other tasks run. Cancelling the task cancels it, but its server may already have it."""
    number = http.start(request)
    _pending[number] = asyncio.get_running_loop().create_future()
    try:
        return await _pending[number]
    except asyncio.CancelledError:
        _pending.pop(number, None)
        http.cancel(number)
        raise


class _Selector:
    def select(self, timeout: float | None) -> list[http.Completion]:
        if timeout is None and not _pending:
            raise RuntimeError("deadlock: all tasks wait, but there is no request or timer")
        if timeout == 0 and not _pending:
            return []
        completion = http.wait(MAX_WAIT if timeout is None else min(math.ceil(timeout * 1000), MAX_WAIT))
        return [] if completion is None else [completion]


class EventLoop(asyncio.BaseEventLoop):
    """Runs tasks, timers and the requests of `exchange`. It has no sockets, processes or threads."""

    _selector = _Selector()

    def _process_events(self, completions: list[http.Completion]) -> None:
        for completion in completions:
            future = _pending.pop(completion.id, None)
            if future is not None and not future.cancelled():
                future.set_result(completion.outcome)

    def _write_to_self(self) -> None:
        """Does nothing, because there is no other thread that could wake the loop."""


def install() -> None:
    """Makes `asyncio.run` and `asyncio.new_event_loop` use this loop."""
    asyncio.new_event_loop = asyncio.events.new_event_loop = EventLoop
