"""The application of backups.py, on port 8080. It logs each request, and answers with its host name.

A request with `?crash=web1,web2` or `?hang=web1,web2` gets no answer on these servers. Other requests are unaffected, so
picored's check keeps passing and cannot race with the test.
"""

import socket
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        with open("/var/log/application.log", "a") as log:
            print(self.command, self.path, file=log)
        name, query = socket.gethostname(), dict(parse_qsl(urlsplit(self.path).query))
        if name in query.get("hang", ""):
            self.rfile.read()
        elif name not in query.get("crash", ""):
            self.send_response_only(200)
            self.end_headers()
            self.wfile.write(name.encode())

    do_POST = do_GET


class Server(ThreadingHTTPServer):
    address_family = socket.AF_INET6

    def server_bind(self) -> None:
        # The inherited method asks DNS, which this network lacks.
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.socket.bind(self.server_address)


if __name__ == "__main__":
    Server(("::", 8080), Handler).serve_forever()
