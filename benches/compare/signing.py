#!/usr/bin/env python3
"""Prints the CPU time that a signature adds to a handler's request.

Exits with 1 if an HMAC adds more than 0.1 ms to a body of 1 KiB. Needs root, openssl, ip and util-linux.
"""

import argparse
import os
import secrets
import signal
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

from agents import NODE, Picored, name
from cluster import Cluster
from network import address
from one_post import PORT, Receiver, running
from usage import cpu_seconds

BODY_KIB = (1, 16, 256)
REQUESTS_PER_RUN = 100
MAX_HMAC_MS = 0.1
UNSIGNED = "none"
AUTH = {
    UNSIGNED: "",
    "hmac": 'auth = { scheme = "hmac", secret = "shared", message = "{method} {path} {body}", header = "X-Signature" }',
    "rs256": 'auth = { scheme = "jwt", secret = "rsa", algorithm = "RS256" }',
}

SECRETS = """
[secrets]
shared = {{ file = "{directory}/shared" }}
rsa = {{ file = "{directory}/rsa" }}
"""

HANDLER = """
[[handler]]
name = "{scheme}-{kib}"
source = "file:{directory}/post.js"
on = ["member-left"]
timeout = "1m"
config = {{ url = "http://127.0.0.1:{port}/", kib = "{kib}", requests = "{requests}" }}

[[handler.http]]
allow = "http://127.0.0.1:{port}"
methods = ["POST"]
allow_private = ["127.0.0.1/32"]
{auth}
"""

SCRIPT = """
import { config } from "picored";
export default async function () {
  const body = new Uint8Array(config.kib * 1024).fill(120);
  for (let sent = 0; sent < config.requests; sent++) await fetch(config.url, { method: "POST", body });
}
"""


class SigningPicored(Picored):
    def __init__(self, program: str, directory: Path) -> None:
        super().__init__(program, directory, "lan")
        (directory / "post.js").write_text(SCRIPT)
        (directory / "shared").write_text(secrets.token_hex())
        (directory / "shared").chmod(0o600)
        subprocess.run(["openssl", "genrsa", "-out", directory / "rsa", "4096"], check=True, capture_output=True)

    def command(self, node: int) -> list[str]:
        own = address(node)
        text = NODE.format(name=name(node), address=own, seed=own, directory=self.directory, profile=self.profile)
        text += SECRETS.format(directory=self.directory)
        for scheme, auth in AUTH.items():
            for kib in BODY_KIB:
                text += HANDLER.format(
                    scheme=scheme, kib=kib, auth=auth, directory=self.directory, port=PORT, requests=REQUESTS_PER_RUN
                )

        config = self.directory / "picored.toml"
        config.write_text(text)
        return [self.program, "run", "--config", str(config)]

    def application(self, node: int) -> None:
        return None


def request_ms(cluster: Cluster, picored: Picored, handler: str) -> float:
    """Runs the handler once, and returns the daemon's CPU time for each of its requests."""
    pid = cluster.nodes[1].pid
    Receiver.posts = 0
    before = cpu_seconds(pid)

    command = [picored.program, "handler", "run", handler, "--socket", picored.socket(1)]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        sys.exit(result.stdout + result.stderr)
    cluster.wait_until("all requests arrive", lambda: Receiver.posts >= REQUESTS_PER_RUN)
    return (cpu_seconds(pid) - before) * 1000 / REQUESTS_PER_RUN


def added_ms(cluster: Cluster, picored: Picored, scheme: str, kib: int, rounds: int) -> float:
    """Signed and unsigned runs take turns, so that a change in the machine's speed affects both."""
    differences = []
    for _ in range(rounds):
        unsigned = request_ms(cluster, picored, f"{UNSIGNED}-{kib}")
        signed = request_ms(cluster, picored, f"{scheme}-{kib}")
        differences.append(signed - unsigned)
    return statistics.median(differences)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("picored", type=os.path.abspath)
    parser.add_argument("--rounds", type=int, default=15, help="default: %(default)s")
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    print("| Body | HMAC adds, ms | RS256 adds, ms |\n|---|--:|--:|")
    hmac = {}
    with tempfile.TemporaryDirectory() as folder:
        picored = SigningPicored(arguments.picored, Path(folder))
        with running(picored) as cluster:
            for kib in BODY_KIB:
                hmac[kib] = added_ms(cluster, picored, "hmac", kib, arguments.rounds)
                rs256 = added_ms(cluster, picored, "rs256", kib, arguments.rounds)
                print(f"| {kib} KiB | {hmac[kib]:.2f} | {rs256:.2f} |", flush=True)

    print(f"\nload average: {os.getloadavg()[1]:.1f}")
    if hmac[1] > MAX_HMAC_MS:
        sys.exit(f"missed the target: an HMAC of 1 KiB adds more than {MAX_HMAC_MS} ms")


if __name__ == "__main__":
    main()
