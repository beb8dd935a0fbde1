"""The clock and the output of a long run, and the failures that it has found."""

import sys
import threading
import time
import traceback
from collections.abc import Callable
from datetime import datetime


class Transcript:
    def __init__(self, prefix: str = "") -> None:
        # Tells the lines of several sites apart.
        self.prefix = prefix
        # This is the wall clock, because times are compared with those that picored reports.
        self.epoch = time.time()
        self.failures: list[str] = []

    def now(self) -> float:
        """Returns the seconds since the run began."""
        return time.time() - self.epoch

    def parse_time(self, timestamp: str) -> float:
        """Converts an RFC 3339 timestamp to seconds since the run began."""
        return datetime.fromisoformat(timestamp).timestamp() - self.epoch

    def log(self, text: str) -> None:
        # A single write, so that the lines of several threads do not mix.
        sys.stdout.write(f"{self.now():6.1f} {self.prefix}{text}\n")
        sys.stdout.flush()

    def fail(self, text: str) -> None:
        """Records a failure. The run continues."""
        self.failures.append(text)
        self.log(f"WRONG: {text}")

    def start_thread(self, task: Callable[[], object]) -> threading.Thread:
        """Runs a task in a daemon thread. An exception in the task is a failure of the run."""

        def run() -> None:
            try:
                task()
            except Exception:
                self.fail(traceback.format_exc())

        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        return thread
