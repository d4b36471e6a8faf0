"""An OpenID Connect provider on loopback. It signs with RS256, and approves every device code at once."""

import base64
import http.server
import json
import subprocess
import threading
import time
import urllib.parse


def encode(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


class Key:
    def __init__(self, path):
        self.path = path
        subprocess.run(["openssl", "genrsa", "-out", path, "2048"], capture_output=True, check=True)
        modulus = subprocess.check_output(["openssl", "rsa", "-in", path, "-noout", "-modulus"], text=True).split("=")[1]
        self.key_set = {"keys": [{"kty": "RSA", "kid": "first", "n": encode(bytes.fromhex(modulus.strip())), "e": "AQAB"}]}

    def token(self, issuer, **claims):
        now = int(time.time())
        parts = {"alg": "RS256", "typ": "JWT", "kid": "first"}, {"iss": issuer, "aud": "hillock", "iat": now, "exp": now + 1800, **claims}
        signed = ".".join(encode(json.dumps(part).encode()) for part in parts)
        signature = subprocess.check_output(["openssl", "dgst", "-sha256", "-sign", self.path], input=signed.encode())
        return f"{signed}.{encode(signature)}"


class Provider(http.server.ThreadingHTTPServer):
    """`user` has the claims of the person who logs in. `revoked` collects the tokens that clients have revoked."""

    def __init__(self, key, user):
        super().__init__(("127.0.0.1", 0), Handler)
        self.key, self.user, self.revoked = key, user, []
        self.issuer = f"http://127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def answer(self, path, form):
        if path == "/.well-known/openid-configuration":
            endpoints = {"jwks_uri": "keys", "device_authorization_endpoint": "device", "token_endpoint": "token",
                         "authorization_endpoint": "authorize", "revocation_endpoint": "revoke"}
            return {"issuer": self.issuer} | {name: f"{self.issuer}/{end}" for name, end in endpoints.items()}
        if path == "/keys":
            return self.key.key_set
        if path == "/device":
            return {"device_code": "device", "user_code": "WDJB-MJHT", "verification_uri": self.issuer, "interval": 1, "expires_in": 600}
        if path == "/token":
            return {"token_type": "Bearer", "access_token": "unused", "expires_in": 1800, "refresh_token": "refresh",
                    "id_token": self.key.token(self.issuer, **self.user)}
        if path == "/revoke":
            self.revoked += form["token"]
        return {}


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        form = urllib.parse.parse_qs(self.rfile.read(int(self.headers["Content-Length"] or 0)).decode())
        body = json.dumps(self.server.answer(self.path, form)).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_GET

    def log_message(self, *_):
        pass
