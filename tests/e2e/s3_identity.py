"""The S3 test server together with a source of temporary credentials for it, both on loopback."""

import http.server
import json
import os
import pathlib
import threading
import time
import urllib.parse
from typing import Any

import s3_server
from broker import HILLOCKD, Skip

ROLE = "arn:aws:iam::123456789012:role/a+b"
for inherited in [name for name in os.environ if name.startswith("AWS_")]:  # they could name a real service
    del os.environ[inherited]
os.environ["no_proxy"] = "*"


class Cloud:
    """Acts as STS for a POST, and as a container endpoint for a GET. S3 accepts only the newest keys. All secrets contain "hush"."""

    def __init__(self, scratch: pathlib.Path, lifetime_s: int = 3600) -> None:
        if b"libcurl.so" not in HILLOCKD.read_bytes():
            raise Skip("a build without S3")
        (scratch / "s3").mkdir(parents=True)
        (scratch / "identity").mkdir()
        s3 = s3_server.serve(scratch / "s3")
        self.store, self.endpoint = s3.store, f"http://127.0.0.1:{s3.server_address[1]}"
        self.lifetime_s, self.token_file, self.token = lifetime_s, scratch / "identity/token", ""
        self.session_token = "hush+" * 300
        self.granted: list[str] = []  # the token that each grant was made for
        self.paths: list[str] = []
        self.instead: tuple[int, str] | None = None  # status and body
        self.answers = threading.Event()
        self.answers.set()
        self.rotate("hush+first/=")
        handler = type("Handler", (http.server.BaseHTTPRequestHandler,),
                       {"do_GET": lambda r: self.respond(r), "do_POST": lambda r: self.respond(r), "log_message": lambda *_: None})
        server = s3_server.Server(("127.0.0.1", 0), handler)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.url = f"http://127.0.0.1:{server.server_address[1]}"
        self.web = {"AWS_WEB_IDENTITY_TOKEN_FILE": str(self.token_file), "AWS_ROLE_ARN": ROLE, "AWS_ENDPOINT_URL_STS": self.url}
        self.container = {"AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{self.url}/hush", "AWS_CONTAINER_AUTHORIZATION_TOKEN": "overridden",
                          "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": str(self.token_file)}

    def rotate(self, token: str) -> None:
        self.token = token
        self.token_file.with_name("new").write_text(token + "\n")
        self.token_file.with_name("new").replace(self.token_file)

    def grant(self, request: Any) -> tuple[int, str]:
        form = dict(urllib.parse.parse_qsl(request.rfile.read(int(request.headers.get("Content-Length", 0))).decode()))
        wanted = {"Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "RoleArn": ROLE, "RoleSessionName": "hillock",
                  "WebIdentityToken": self.token}
        self.answers.wait()
        if self.instead:
            return self.instead
        if form != wanted and request.headers["Authorization"] != self.token:
            return 403, ""
        self.granted.append(self.token)
        keys = self.store.keys = {"id": f"ID{len(self.granted)}", "secret": "hush/secret", "token": self.session_token}
        fields = {"AccessKeyId": keys["id"], "SecretAccessKey": keys["secret"], "SessionToken" if form else "Token": keys["token"],
                  "Expiration": time.strftime("%FT%TZ", time.gmtime(time.time() + self.lifetime_s))}
        xml = "".join(f"<{name}>{value}</{name}>" for name, value in fields.items())
        for parent in "Credentials", "AssumeRoleWithWebIdentityResult", "AssumeRoleWithWebIdentityResponse":
            xml = f"<{parent}>{xml}</{parent}>"
        return 200, xml if form else json.dumps(fields)

    def respond(self, request: Any) -> None:
        self.paths.append(request.path)
        status, body = self.grant(request)
        request.send_response(status)
        request.send_header("Location", f"{self.url}/redirected")
        request.send_header("Content-Length", str(len(body)))
        request.end_headers()
        request.wfile.write(body.encode())
