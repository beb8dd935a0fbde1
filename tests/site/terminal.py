"""Answers the questions of `picored init` at a terminal."""

import os
import pty
import re
import select
import subprocess
import termios

PLAN = "the number of a line to change it"


def talk(command: list[str], answers: dict[str, str]) -> tuple[str, str]:
    """Runs a command at a terminal. Returns the dialogue and the standard output.

    A question gets the answer whose key it contains, or else an empty line. A changed plan is accepted.
    """
    keyboard, terminal = pty.openpty()
    # So wide that no question wraps.
    termios.tcsetwinsize(terminal, (24, 1000))
    process = subprocess.Popen(command, stdin=terminal, stderr=terminal, stdout=subprocess.PIPE, text=True)
    os.close(terminal)
    shown = ""
    while True:
        assert select.select([keyboard], [], [], 180)[0], f"it waits for something else:\n{shown}"
        try:
            shown += os.read(keyboard, 4096).decode().replace("\r", "")
        except OSError:
            break
        # Remarks are indented.
        if re.fullmatch(r"\S.*: ", prompt := shown.rpartition("\n")[2]):
            if PLAN in prompt and shown.count(prompt) == 2:
                os.write(keyboard, b"\n")
                continue
            assert shown.count(prompt) == 1, f"the obvious answer is refused:\n{shown}"
            os.write(keyboard, (next((it for text, it in answers.items() if text in prompt), "") + "\n").encode())
    result = process.communicate()[0]
    assert process.returncode == 0, shown
    return shown, result
