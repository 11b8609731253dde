"""A small OpenID issuer with a CA of its own. It signs on one fixed person without a question."""

import base64
import json
import ssl
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, urlencode, urlsplit

from harness.shell import in_background, sh

ADDRESS = "10.99.0.254"
PORT = 8443
URL = f"https://{ADDRESS}:{PORT}"
CLIENT_ID = "highwater-console"
CLIENT_SECRET = "the-console-secret"


def encoded(content):
    return base64.urlsafe_b64encode(content).decode().rstrip("=")


def token(user, groups, **changes):
    claims = {"iss": URL, "aud": "kafka", "sub": user, "groups": groups, "iat": int(time.time())}
    claims |= {"exp": claims["iat"] + 3_600} | changes
    content = ".".join(encoded(json.dumps(part).encode()) for part in ({"alg": "EdDSA"}, claims))
    Path("content").write_text(content)
    sh("openssl pkeyutl -sign -rawin -inkey signing.key -in content -out signature")
    return f"{content}.{encoded(Path('signature').read_bytes())}"


def start(user, groups):
    """Leaves the issuer's CA in issuer-ca.crt."""
    new = "openssl req -x509 -newkey ed25519 -nodes"
    sh(f"""{new} -subj /CN=company-ca -keyout issuer-ca.key -out issuer-ca.crt -addext keyUsage=keyCertSign
        {new} -subj /CN=issuer -keyout issuer.key -out issuer.crt -CA issuer-ca.crt -CAkey issuer-ca.key \
          -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:{ADDRESS}
        openssl genpkey -algorithm ed25519 -out signing.key
        openssl pkey -in signing.key -pubout -outform DER -out signing.der""")
    key = {"kty": "OKP", "crv": "Ed25519", "x": encoded(Path("signing.der").read_bytes()[-32:])}
    endpoints = {"issuer": URL, "authorization_endpoint": f"{URL}/authorize", "token_endpoint": f"{URL}/token"}

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            path, query = urlsplit(self.path).path, dict(parse_qsl(urlsplit(self.path).query))
            if path == "/authorize":
                # The code is the nonce, so that the issuer has nothing to remember.
                back = urlencode({"code": query["nonce"], "state": query["state"]})
                self.respond(302, {}, location=f"{query['redirect_uri']}?{back}")
            else:
                self.respond(200, {"keys": [key]} if path == "/keys" else endpoints)

        def do_POST(self):
            form = dict(parse_qsl(self.rfile.read(int(self.headers["content-length"])).decode()))
            login = base64.b64encode(f"{CLIENT_ID}:{CLIENT_SECRET}".encode()).decode()
            if self.headers["authorization"] != f"Basic {login}":
                self.respond(401, {"error": "invalid_client"})
                return
            of_id = token(user, groups, aud=CLIENT_ID, nonce=form["code"])
            self.respond(200, {"token_type": "Bearer", "access_token": token(user, groups), "id_token": of_id})

        def respond(self, status, body, **headers):
            content = json.dumps(body).encode()
            self.send_response(status)
            for name, value in (headers | {"content-type": "application/json", "content-length": len(content)}).items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(content)

        def log_message(self, *_):
            pass

    server, context = ThreadingHTTPServer((ADDRESS, PORT), Handler), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain("issuer.crt", "issuer.key")
    server.socket = context.wrap_socket(server.socket, server_side=True)
    in_background(server.serve_forever)
