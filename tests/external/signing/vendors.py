"""Imitations of APIs that want signed requests. Each verifies them with Python's own HMAC, or with Authlib.

Usage: vendors.py FOLDER. Writes each vendor's key into FOLDER, and prints its port. A refusal has the status 401. Each
request is echoed with its headers, so that a test can see what is redacted.
"""

import base64
import hashlib
import hmac
import json
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from email.message import Message
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, quote, urlsplit

from authlib.jose import JsonWebToken
from authlib.jose.errors import JoseError
from cryptography.hazmat.primitives import serialization as pem
from cryptography.hazmat.primitives.asymmetric import ec, rsa

TEXT_KEY = b"a shared key/with+marks"
BINARY_KEY = bytes(range(7, 39))
RSA_KEY = rsa.generate_private_key(65537, 2048)
EC_KEY = ec.generate_private_key(ec.SECP256R1())


@dataclass
class Request:
    method: str
    path: str
    query: dict[str, str]
    headers: Message
    body: bytes


def digest(key: bytes, message: str | bytes, name: str = "sha256") -> bytes:
    return hmac.digest(key, message.encode() if isinstance(message, str) else message, name)


def in_base64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def nextcloud(request: Request) -> bool:
    message = request.headers["X-Nextcloud-Talk-Bot-Random"] + json.loads(request.body)["message"]
    return bool(request.headers["X-Nextcloud-Talk-Bot-Signature"] == digest(TEXT_KEY, message).hex())


def dingtalk(request: Request) -> bool:
    message = request.query["timestamp"].encode() + b"\n" + TEXT_KEY
    has_token = request.query["access_token"] == "token-of-the-robot"
    return has_token and request.query["sign"] == in_base64(digest(TEXT_KEY, message))


def feishu(request: Request) -> bool:
    fields = json.loads(request.body)
    return bool(fields["sign"] == in_base64(digest(f"{fields['timestamp']}\n".encode() + TEXT_KEY, b"")))


def aliyun(request: Request) -> bool:
    fields = dict(parse_qsl(request.body.decode()))
    signature = fields.pop("Signature")
    canonical = "&".join(f"{quote(name, safe='')}={quote(fields[name], safe='')}" for name in sorted(fields))
    message = f"{request.method}&%2F&{quote(canonical, safe='')}"
    return signature == in_base64(digest(TEXT_KEY + b"&", message, "sha1"))


def azure(request: Request) -> bool:
    message = f"POST\n{len(request.body)}\napplication/json\nx-ms-date:{request.headers['x-ms-date']}\n/api/logs"
    return bool(request.headers["Authorization"] == f"SharedKey workspace:{in_base64(digest(BINARY_KEY, message))}")


def exoscale(request: Request) -> bool:
    scheme, rest = request.headers["Authorization"].split(" ")
    parts = dict(part.split("=", 1) for part in rest.split(","))
    message = b"\n".join([f"{request.method} {request.path}".encode(), request.body, b"", b"", parts["expires"].encode()])
    is_current = 0 < int(parts["expires"]) - time.time() <= 600
    return bool(scheme == "EXO2-HMAC-SHA256" and is_current and parts["signature"] == in_base64(digest(TEXT_KEY, message)))


def wide(request: Request) -> bool:
    """No vendor: the remaining word, hash and encoding."""
    action = dict(parse_qsl(request.body.decode()))["action"]
    return bool(request.headers["X-Sign"] == hmac.new(TEXT_KEY, action.encode(), hashlib.sha512).hexdigest().upper())


def claims(request: Request, prefix: str, algorithm: str, key: object, lifetime: int) -> Any:
    scheme, token = request.headers["Authorization"].split(" ")
    found = JsonWebToken([algorithm]).decode(token, key)
    found.validate()
    if scheme != prefix or found["exp"] - found["iat"] != lifetime or abs(found["iat"] - time.time()) > 30:
        raise ValueError("the prefix or a time is wrong")
    return found


def notify(request: Request) -> bool:
    return bool(claims(request, "Bearer", "HS256", TEXT_KEY, 30)["iss"] == "service-id")


def ghost(request: Request) -> bool:
    found = claims(request, "Ghost", "HS256", BINARY_KEY, 300)
    return bool(found.header["kid"] == "key-id" and found["aud"] == "/admin/")


def rs256(request: Request) -> bool:
    return bool(claims(request, "Bearer", "RS256", RSA_KEY.public_key(), 60)["iss"] == 1234)


def es256(request: Request) -> bool:
    return bool(claims(request, "Bearer", "ES256", EC_KEY.public_key(), 60)["access"] == {"topics": ["*"], "write": True})


VENDORS: dict[str, Callable[[Request], bool]] = {
    it.__name__: it for it in (nextcloud, dingtalk, feishu, aliyun, azure, exoscale, wide, notify, ghost, rs256, es256)
}


class Api(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        url = urlsplit(self.path)
        body = self.rfile.read(int(self.headers["Content-Length"]))
        request = Request(self.command, url.path, dict(parse_qsl(url.query)), self.headers, body)
        try:
            is_valid = VENDORS[url.path.strip("/")](request)
        except (KeyError, ValueError, JoseError):
            is_valid = False

        self.send_response(200 if is_valid else 401)
        self.end_headers()
        self.wfile.write(f"{self.path}\n{self.headers}".encode() + body + b"\ndecoded key: " + BINARY_KEY)

    def log_message(self, format: str, *args: object) -> None:
        pass


def main() -> None:
    plain = pem.NoEncryption()
    pkcs1 = RSA_KEY.private_bytes(pem.Encoding.PEM, pem.PrivateFormat.TraditionalOpenSSL, plain)
    keys = {
        "text": TEXT_KEY,
        "token": b"token-of-the-robot",
        "base64": base64.b64encode(BINARY_KEY),
        "hex": BINARY_KEY.hex().encode(),
        "rsa": RSA_KEY.private_bytes(pem.Encoding.PEM, pem.PrivateFormat.PKCS8, plain),
        "rsa-pkcs1": pkcs1.replace(b"\n", b"\r\n"),
        "ec": EC_KEY.private_bytes(pem.Encoding.PEM, pem.PrivateFormat.PKCS8, plain),
        "wrong": b"another key",
    }
    for name, key in keys.items():
        Path(sys.argv[1], name).write_bytes(key)

    server = HTTPServer(("127.0.0.1", 0), Api)
    print(server.server_port, flush=True)
    server.serve_forever()


if __name__ == "__main__":
    main()
