"""A mail server and a mail API on loopback, for unattended.py. Each appends what it accepts to a file in /var/log."""

import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from socketserver import StreamRequestHandler, TCPServer

TOKEN = "a-token-for-the-mail-api"


def append(name: str, data: bytes) -> None:
    with Path("/var/log", name).open("ab") as log:
        log.write(data + b"\n")


class Smtp(StreamRequestHandler):
    def handle(self) -> None:
        self.wfile.write(b"220 ready\r\n")
        for line in self.rfile:
            if line == b"DATA\r\n":
                self.wfile.write(b"354 go on\r\n")
                append("smtp.log", b"".join(iter(self.rfile.readline, b".\r\n")))
            self.wfile.write(b"221 bye\r\n" if line == b"QUIT\r\n" else b"250 ok\r\n")


class Api(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        is_allowed = self.headers["Authorization"] == f"Bearer {TOKEN}"
        if is_allowed:
            append("api.log", body)
        self.send_response(204 if is_allowed else 401)
        self.end_headers()


if __name__ == "__main__":
    threading.Thread(target=TCPServer(("127.0.0.1", 2525), Smtp).serve_forever).start()
    HTTPServer(("127.0.0.1", 8082), Api).serve_forever()
