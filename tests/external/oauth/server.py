"""A token endpoint and an API that Authlib protects. Prints its port, and writes a service account's key to argv[1]."""

import json
import os
import sys

from authlib.integrations.flask_oauth2 import AuthorizationServer, ResourceProtector, current_token
from authlib.oauth2.rfc6749 import ClientMixin, TokenMixin, grants
from authlib.oauth2.rfc6750 import BearerTokenValidator
from authlib.oauth2.rfc7523 import JWTBearerGrant
from flask import Flask, request
from joserfc.jwk import KeySet, RSAKey
from werkzeug.serving import make_server

os.environ["AUTHLIB_INSECURE_TRANSPORT"] = "1"
KEY_FILE, CLIENT_SECRET = sys.argv[1:]
ACCOUNT = "robot@example.org"
KEY = RSAKey.generate_key(2048, {"kid": "k1"})
# Each client may authenticate in only one way.
METHODS = {"basic client": "client_secret_basic", "form client": "client_secret_post", ACCOUNT: None}
tokens = {}


class Client(ClientMixin):
    def __init__(self, name):
        self.name = name

    def get_client_id(self):
        return self.name

    def get_allowed_scope(self, scope):
        return scope

    def get_jwks(self):
        return KeySet([RSAKey.import_key(KEY.as_dict(private=False))])

    def check_client_secret(self, secret):
        return secret == CLIENT_SECRET

    def check_endpoint_auth_method(self, method, endpoint):
        return method == METHODS[self.name]

    def check_grant_type(self, grant_type):
        return True


class Token(TokenMixin):
    def __init__(self, client, scope):
        self.client, self.scope = client, scope

    def get_scope(self):
        return self.scope

    def is_expired(self):
        return False

    def is_revoked(self):
        return False


def find_client(name):
    return Client(name) if name in METHODS else None


def save_token(token, asked):
    tokens[token["access_token"]] = Token(asked.client.name, token.get("scope"))


class Credentials(grants.ClientCredentialsGrant):
    TOKEN_ENDPOINT_AUTH_METHODS = ["client_secret_basic", "client_secret_post"]


class Assertion(JWTBearerGrant):
    def resolve_issuer_client(self, issuer):
        return find_client(issuer)

    def get_audiences(self):
        return [request.base_url]


class Validator(BearerTokenValidator):
    def authenticate_token(self, token_string):
        return tokens.get(token_string)


app = Flask(__name__)
issuer = AuthorizationServer(app, find_client, save_token)
issuer.register_grant(Credentials)
issuer.register_grant(Assertion)
protected = ResourceProtector()
protected.register_token_validator(Validator())


@app.post("/token")
def token():
    return issuer.create_token_response()


@app.get("/api")
@protected("write")
def api():
    return f"{current_token.client} with {request.headers['authorization']}"


@app.get("/key")
def key():
    return json.dumps(KEY.as_pem(private=True).decode())


private_key = KEY.as_pem(private=True).decode()
account = json.dumps({"client_email": ACCOUNT, "private_key_id": "k1", "private_key": private_key}, indent=2)
with open(KEY_FILE, "w") as file:
    file.write(account)
server = make_server("127.0.0.1", 0, app)
print(server.port, flush=True)
server.serve_forever()
