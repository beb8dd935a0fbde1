"""The application of refuse_browser.py, on port 8080. It answers with its host name.

While /run/shop/broken exists, each GET gets a 503. A POST is an order: it is logged at once, and answered only when
/run/shop/answer exists. So the order is still running however long the failover takes.
"""

import socket
import time
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer

STATE = Path("/run/shop")


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.answer(503 if (STATE / "broken").exists() else 200)

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        with (STATE / "orders").open("a") as log:
            print(self.path, file=log)

        while not (STATE / "answer").exists():
            time.sleep(0.1)
        self.answer(200)

    def answer(self, status: int) -> None:
        body = socket.gethostname().encode()
        self.send_response_only(status)
        self.send_header("Content-Type", "text/html")
        self.send_header("Cache-Control", "no-store")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    (STATE / "orders").touch()
    ThreadingTCPServer(("127.0.0.1", 8080), Handler).serve_forever()
