"""A website in a network namespace that fails on demand, and a server for the requests of handlers."""

import contextlib
import http.server
import socket
import threading
import time
from collections.abc import Iterator

from network import Namespace

PORT = 80


class Website:
    """Answers every request with 200, until it is told otherwise."""

    def __init__(self, host: Namespace, port: int = PORT) -> None:
        self.host = host
        self.port = port
        self.responsive = threading.Event()
        self.status = "200 OK"
        # Seconds that each request waits for its answer.
        self.delay = 0.0
        # Each of these client addresses gets one 503.
        self.fail_once_for: set[str] = set()
        self.listener: socket.socket | None = None
        self.recover()

    def recover(self) -> None:
        self.responsive.set()
        if self.listener is None:
            with self.host.entered():
                self.listener = socket.create_server(("", self.port))
            threading.Thread(target=self._accept, args=(self.listener,), daemon=True).start()

    def refuse(self) -> None:
        if self.listener is not None:
            # Closing alone would not end the thread's accept().
            self.listener.shutdown(socket.SHUT_RDWR)
            self.listener = None

    def hang(self) -> None:
        self.responsive.clear()

    def _accept(self, listener: socket.socket) -> None:
        with listener, contextlib.suppress(OSError):
            while True:
                connection, (client, _) = listener.accept()
                threading.Thread(target=self._serve, args=(connection, client), daemon=True).start()

    def _serve(self, connection: socket.socket, client: str) -> None:
        with connection, contextlib.suppress(OSError):
            connection.recv(4096)
            self.responsive.wait()
            time.sleep(self.delay)
            status = "503 Service Unavailable" if client in self.fail_once_for else self.status
            self.fail_once_for.discard(client)
            connection.sendall(f"HTTP/1.1 {status}\r\nContent-Length: 2\r\nConnection: close\r\n\r\nhi".encode())


class ReceivingServer(http.server.HTTPServer):
    # Many handlers may connect at the same moment.
    request_queue_size = 1024


@contextlib.contextmanager
def receiving(host: Namespace, port: int, receiver: type[http.server.BaseHTTPRequestHandler]) -> Iterator[None]:
    """Lets `receiver` answer the requests to this port of the host's loopback address."""
    with host.entered():
        server = ReceivingServer(("127.0.0.1", port), receiver)
    with server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()
