"""An OpenID Connect provider on loopback, which can imitate Entra ID, Okta, Keycloak, Google, Cognito or Dex.

    provider = Provider(scratch, "okta", tls=True)     # any field of Quirks can be overridden, too
    Broker(..., oidc=provider.setting)
    provider.tokens("ann")                             # an answer of the token endpoint, without a flow
    provider.approve(user_code, "ann")                 # the user's part of the device flow
    provider.redirects.append(console_url)             # registers the console. The login page has a field `login` and a button "Sign in"

The imitations follow the vendors' documentation, and for Dex its source. None has been compared with the real service."""

import base64
import dataclasses
import hashlib
import html
import http.server
import json
import pathlib
import re
import secrets
import ssl
import subprocess
import sys
import threading
import time
import urllib.parse
import uuid
from typing import Any

Json = dict[str, Any]
Form = dict[str, str]

DEVICE_GRANT = "urn:ietf:params:oauth:grant-type:device_code"
STANDARD_SCOPES = "openid", "email", "profile", "offline_access"
TENANT = "7f3c2a10-5b1e-4c57-9d0a-3e8b6f41c2d9"
ENDPOINTS = ("authorization_endpoint", "token_endpoint", "device_authorization_endpoint", "jwks_uri", "userinfo_endpoint",
             "revocation_endpoint")


@dataclasses.dataclass(frozen=True)
class Quirks:
    """How a vendor differs. The defaults are those of a provider that follows the standards and demands nothing."""

    issuer_path: str = ""
    # The paths of ENDPOINTS, in that order. "" is an endpoint that the vendor lacks.
    paths: tuple[str, ...] = ("/auth", "/token", "/device/code", "/keys", "/userinfo", "/revoke")
    elsewhere: tuple[str, ...] = ()  # the endpoints that are on another origin than the issuer
    browser_client: str = "hillock"
    device_client: str = "hillock"
    needs_secret: bool = False
    secret_method: str = ""  # the only one that works, "client_secret_basic" or "client_secret_post". "": both do
    listed_methods: tuple[str, ...] = ()  # in the discovery document
    any_loopback_port: bool = True  # otherwise the command's redirect URI must be in `redirects`
    scopes: tuple[str, ...] = (*STANDARD_SCOPES, "groups")  # others are refused
    groups: str = "scope"  # when there is a claim `groups`: "always", "never", or with the "scope" of that name
    groups_claim: str = "groups"
    groups_max: int | None = None  # with more groups, a token has only a pointer to the vendor's API
    email_verified: bool = True
    hosted_domain: bool = False  # the claim `hd` has the company's domain
    thin_id_token: bool = False  # email and groups are only at the userinfo endpoint
    at_hash: bool = True
    access_token_bytes: int = 43
    device_pkce: str = "optional"  # or "required", or "ignored"
    verification: tuple[str, ...] = ("verification_uri", "verification_uri_complete")
    pending_status: int = 400
    refresh_without_scope: tuple[str, ...] = ()  # the flows that give a refresh token without offline_access: "device", "browser", "native"
    consent: str = "optional"  # prompt=consent in a browser: offline_access is dropped without it if "required"; or it is "refused"
    rotates: bool = True  # a refresh token works only once
    any_origin: bool = False  # CORS allows every origin, and not only those of `redirects`
    browser_needs_origin: bool = False  # the grants of a browser are refused without the header Origin
    has_session: bool = True  # without one, the provider ignores prompt=none and always shows its login page
    frame_options: str = "DENY"


VENDORS = {
    "plain": Quirks(),
    "entra": Quirks(
        issuer_path=f"/{TENANT}/v2.0",
        paths=(*(f"/{TENANT}/oauth2/v2.0/{name}" for name in ("authorize", "token", "devicecode")), f"/{TENANT}/discovery/v2.0/keys",
               "/oidc/userinfo", ""),
        elsewhere=("userinfo_endpoint",), scopes=STANDARD_SCOPES, groups="always", groups_max=200, email_verified=False, at_hash=False,
        access_token_bytes=2400, device_pkce="ignored", verification=("verification_uri",), rotates=False, any_origin=True,
        browser_needs_origin=True, consent="refused"),
    "okta": Quirks(
        paths=tuple(f"/oauth2/v1/{name}" for name in ("authorize", "token", "device/authorize", "keys", "userinfo", "revoke")),
        browser_client="0oa-browser", device_client="0oa-native", thin_id_token=True, access_token_bytes=900, device_pkce="ignored",
        frame_options="SAMEORIGIN"),
    "keycloak": Quirks(
        issuer_path="/realms/acme",
        paths=tuple(f"/realms/acme/protocol/openid-connect/{name}"
                    for name in ("auth", "token", "auth/device", "certs", "userinfo", "revoke")),
        scopes=(*STANDARD_SCOPES, "roles"), groups="always", access_token_bytes=1400, device_pkce="required",
        refresh_without_scope=("device", "browser", "native"), frame_options="SAMEORIGIN"),
    "google": Quirks(
        paths=("/o/oauth2/v2/auth", "/token", "/device/code", "/oauth2/v3/certs", "/v1/userinfo", "/revoke"), elsewhere=ENDPOINTS[1:],
        browser_client="web.apps.example", device_client="tv.apps.example", needs_secret=True, scopes=("openid", "email", "profile"),
        groups="never", access_token_bytes=220, device_pkce="ignored", verification=("verification_url",), pending_status=428,
        hosted_domain=True, refresh_without_scope=("device", "native"), rotates=False, any_origin=True,
        listed_methods=("client_secret_post", "client_secret_basic")),
    "cognito": Quirks(
        issuer_path="/eu-west-1_pool",
        paths=("/oauth2/authorize", "/oauth2/token", "", "/eu-west-1_pool/.well-known/jwks.json", "/oauth2/userInfo", "/oauth2/revoke"),
        elsewhere=("authorization_endpoint", "token_endpoint", "userinfo_endpoint", "revocation_endpoint"), any_loopback_port=False,
        scopes=("openid", "email", "phone", "profile"), groups="always", groups_claim="cognito:groups", access_token_bytes=1000,
        refresh_without_scope=("browser", "native"), rotates=False, any_origin=True),
    "dex": Quirks(
        issuer_path="/dex", paths=("/dex/auth", "/dex/token", "/dex/device/code", "/dex/keys", "/dex/userinfo", ""),
        access_token_bytes=800, pending_status=401, has_session=False, frame_options=""),
}


def b64(data: Any) -> str:
    return base64.urlsafe_b64encode(data if isinstance(data, bytes) else json.dumps(data).encode()).rstrip(b"=").decode()


def openssl(*args: object, data: bytes | None = None) -> bytes:
    return subprocess.run(["openssl", *map(str, args)], input=data, check=True, capture_output=True).stdout


def group_ids(count: int) -> list[str]:
    """Names of groups as Entra ID sends them. The first ones are the same for every count."""
    return [str(uuid.uuid5(uuid.NAMESPACE_OID, str(number))) for number in range(count)]


class Key:
    """A signing key: RS256, with `curve` ES256, or EdDSA on the curve `edwards`, which is Ed25519 or Ed448."""

    def __init__(self, folder: pathlib.Path, name: str, curve: bool = False, edwards: str = "") -> None:
        self.path, self.name = folder / f"{name}.pem", name
        self.alg = "EdDSA" if edwards else "ES256" if curve else "RS256"
        options = {"EdDSA": edwards, "ES256": "EC -pkeyopt ec_paramgen_curve:P-256", "RS256": "RSA -pkeyopt rsa_keygen_bits:2048"}
        openssl("genpkey", "-algorithm", *options[self.alg].split(), "-out", self.path)

        der = openssl("pkey", "-in", self.path, "-pubout", "-outform", "DER")
        self.jwk = {"kid": name} | {"EdDSA": {"kty": "OKP", "crv": edwards, "x": b64(der[12:])},
                                    "ES256": {"kty": "EC", "crv": "P-256", "x": b64(der[-64:-32]), "y": b64(der[-32:])},
                                    "RS256": {"kty": "RSA", "n": b64(der[-261:-5]), "e": "AQAB"}}[self.alg]

    def sign(self, data: bytes) -> bytes:
        if self.alg == "EdDSA":
            message = self.path.with_suffix(f".{threading.get_ident()}")  # openssl cannot read this message from a pipe
            message.write_bytes(data)
            return openssl("pkeyutl", "-sign", "-rawin", "-inkey", self.path, "-in", message)

        der = openssl("dgst", "-sha256", "-sign", self.path, data=data)
        if self.alg == "RS256":
            return der
        return b"".join(number.rjust(32, b"\0")[-32:] for number in (der[4:4 + der[3]], der[6 + der[3]:]))

    def at_hash(self, access_token: str) -> str:
        """Not for Ed448."""
        digest = hashlib.new("sha512" if self.alg == "EdDSA" else "sha256", access_token.encode()).digest()
        return b64(digest[:len(digest) // 2])


@dataclasses.dataclass
class Grant:
    """A login that a client has asked for. `user` is empty until the user has approved it."""

    flow: str
    request: Form
    user: str = ""

    @property
    def scopes(self) -> list[str]:
        return self.request.get("scope", "").split()


@dataclasses.dataclass
class Answer:
    status: int
    body: Json | str = ""
    headers: Form = dataclasses.field(default_factory=dict)


class OAuthError(Exception):
    def __init__(self, error: str, description: str = "", status: int = 400) -> None:
        super().__init__(error)
        self.body = {"error": error, "error_description": description}
        self.status = status


class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 128

    def handle_error(self, request: Any, client_address: Any) -> None:
        if not isinstance(sys.exc_info()[1], OSError):  # a client may hang up, or distrust the certificate
            super().handle_error(request, client_address)


class Handler(http.server.BaseHTTPRequestHandler):
    provider: "Provider"

    def respond(self) -> None:
        path, _, query = self.path.partition("?")
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        form = dict(urllib.parse.parse_qsl(f"{query}&{body}"))
        answer = self.provider.answer(self.command, path, form, {name.lower(): value for name, value in self.headers.items()})

        is_page = isinstance(answer.body, str)
        data = (str(answer.body) if is_page else json.dumps(answer.body)).encode()
        self.send_response(answer.status)
        self.send_header("Content-Type", "text/html; charset=utf-8" if is_page else "application/json")
        self.send_header("Content-Length", str(len(data)))
        for name, value in answer.headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(data)

    do_GET = do_POST = do_OPTIONS = respond  # noqa: N815

    def log_message(self, *_: Any) -> None:
        pass


class Provider:
    """With `firewall`, a request needs a User-Agent. With `tls`, the certificate is from a company CA, which is in the file `ca`.

    A test may change `keys`, `users`, `life` (of an ID token, in seconds), `down` and `redirects` at any time. `requests` has the name
    of the endpoint and the parameters of each request."""

    def __init__(self, folder: pathlib.Path, vendor: str = "plain", *, life: float = 600, eddsa: bool = False, firewall: bool = False,
                 tls: bool = False, **quirks: Any) -> None:
        self.quirks = dataclasses.replace(VENDORS[vendor], **quirks)
        self.life, self.firewall, self.down = life, firewall, False
        self.down_endpoints: set[str] = set()  # these answer as if the provider were down
        self.access_life = 0  # what the token endpoint reports as the access token's lifetime, if that is not `life`
        self.keys = [Key(folder, "first", edwards="Ed25519" if eddsa else "")]
        self.users: dict[str, Json] = {"ann": {"sub": "u1", "email": "ann@example.com", "groups": ["ops"]},
                                       "bob": {"sub": "u2", "email": "bob@example.com", "groups": []}}
        self.redirects: list[str] = []
        self.requests: list[tuple[str, Form]] = []
        self.methods: list[str] = []  # by which each request has sent a client secret
        self.codes: dict[str, Grant] = {}
        self.access_tokens: dict[str, Grant] = {}
        self.refresh_tokens: dict[str, Grant] = {}

        self.ca = folder / "company-ca.pem"
        context = self._make_certificates(folder) if tls else None
        host = "127.0.0.1" if vendor == "plain" else "localhost"  # for a browser, localhost is another site than the console's
        self.origin = self._listen(host, context)
        self.other_origin = self._listen(host, context) if self.quirks.elsewhere else self.origin
        self.url = self.origin + self.quirks.issuer_path
        self.endpoints = {name: (self.other_origin if name in self.quirks.elsewhere else self.origin) + path
                          for name, path in zip(ENDPOINTS, self.quirks.paths, strict=True) if path}

        clients = dict.fromkeys((self.quirks.browser_client, self.quirks.device_client))
        self.secrets = {client: f"secret+of/{client}" for client in clients}
        self.secret_files = {client: folder / f"{client}.secret" for client in clients}
        for client, file in self.secret_files.items():
            file.write_text(self.secrets[client] + "\n")

        audiences = " ".join(f"audience={client}" for client in clients)
        self.setting = f'"corp issuer={self.url} {audiences} refresh=200ms"'

    def token(self, key: Key | None = None, header: Json | None = None, life: float | None = None, **claims: Any) -> str:
        """A JWT with any claims. None leaves a claim out."""
        key = key or self.keys[0]
        expiry = time.time() + (self.life if life is None else life)
        claims = {"iss": self.url, "aud": self.quirks.device_client, "sub": "u1", "exp": expiry, **claims}
        present = {name: value for name, value in claims.items() if value is not None}
        signed = f"{b64({'alg': key.alg, 'kid': key.name, **(header or {})})}.{b64(present)}"
        return f"{signed}.{b64(key.sign(signed.encode()))}"

    def tokens(self, user: str = "ann") -> Json:
        """The tokens of a device login with all scopes."""
        return self._issue(Grant("device", {"client_id": self.quirks.device_client, "scope": " ".join(self.quirks.scopes)}, user))

    def approve(self, user_code: str, user: str = "ann") -> None:
        self.codes[f"device-{user_code}"].user = user

    def sign_in(self, link: str, user: str = "ann") -> str:
        """The user's part of the command's browser flow. Returns the URL to which the provider redirects."""
        parts = urllib.parse.urlsplit(link)
        form = dict(urllib.parse.parse_qsl(parts.query)) | {"login": user}
        answer = self.answer("POST", parts.path, form, {"user-agent": "a browser"})
        assert answer.status == http.HTTPStatus.SEE_OTHER, answer.body
        return answer.headers["Location"]

    def count(self, endpoint: str, **parameters: str) -> int:
        """The number of requests to an endpoint that had these parameters."""
        return sum(name == endpoint and parameters.items() <= form.items() for name, form in self.requests)

    # ---- the server ----

    def _make_certificates(self, folder: pathlib.Path) -> ssl.SSLContext:
        new = "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"
        ca_key, key, certificate = folder / "company-ca.key", folder / "provider.key", folder / "provider.crt"
        openssl(*new, "-subj", "/CN=Company CA", "-keyout", ca_key, "-out", self.ca)
        openssl(*new, "-subj", "/CN=provider", "-CA", self.ca, "-CAkey", ca_key, "-addext", "basicConstraints=CA:FALSE",
                "-addext", "subjectAltName=DNS:localhost,IP:127.0.0.1", "-keyout", key, "-out", certificate)

        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate, key)
        return context

    def _listen(self, host: str, context: ssl.SSLContext | None) -> str:
        server = Server(("127.0.0.1", 0), type("BoundHandler", (Handler,), {"provider": self}))
        if context:
            server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        return f"{'https' if context else 'http'}://{host}:{server.server_port}"

    def answer(self, method: str, path: str, form: Form, headers: Form) -> Answer:
        names = dict(zip(self.quirks.paths, ENDPOINTS, strict=True))
        names |= {f"{self.quirks.issuer_path}/.well-known/openid-configuration": "discovery", "/activate": "activate"}
        name = names.get(path, "")
        self.requests.append((name, form))

        if self.down or name in self.down_endpoints:
            return Answer(503, "down")
        if self.firewall and not headers.get("user-agent"):
            return Answer(403, "Request blocked")

        try:
            answer = Answer(204) if method == "OPTIONS" else self.route(name, form, headers)
        except OAuthError as error:
            answer = Answer(error.status, error.body)

        origin = headers.get("origin", "")
        is_registered = any(redirect.startswith(origin + "/") for redirect in self.redirects)
        if origin and (self.quirks.any_origin or is_registered):
            answer.headers |= {"Access-Control-Allow-Origin": origin, "Access-Control-Allow-Headers": "authorization, content-type"}
        return answer

    def route(self, name: str, form: Form, headers: Form) -> Answer:
        match name:
            case "discovery":
                methods = {"token_endpoint_auth_methods_supported": self.quirks.listed_methods} if self.quirks.listed_methods else {}
                return Answer(200, {"issuer": self.url, **self.endpoints, "scopes_supported": self.quirks.scopes, **methods})
            case "jwks_uri":
                return Answer(200, {"keys": [key.jwk for key in self.keys]})
            case "authorization_endpoint":
                return self._authorize(form, headers)
            case "device_authorization_endpoint":
                return Answer(200, self._begin_device_flow(form, headers))
            case "activate":
                return self._activate(form)
            case "token_endpoint":
                return Answer(200, self._redeem(form, headers))
            case "userinfo_endpoint":
                return Answer(200, self._userinfo(headers))
            case "revocation_endpoint":
                self._authenticate(form, headers)
                self.refresh_tokens.pop(form.get("token", ""), None)
                return Answer(200)
        return Answer(404, "not found")

    # ---- the flows ----

    def _authenticate(self, form: Form, headers: Form, secret_is_optional: bool = False) -> str:
        """Returns the client's id."""
        client, secret = form.get("client_id", ""), form.get("client_secret")
        by_basic = headers.get("authorization", "").startswith("Basic ")
        if by_basic or secret is not None:
            self.methods.append("client_secret_basic" if by_basic else "client_secret_post")
            if self.quirks.secret_method not in ("", self.methods[-1]):
                raise OAuthError("invalid_client", "the client is registered with another method", 401)
        if by_basic and (client or secret):
            raise OAuthError("invalid_request", "more than one method")
        if by_basic:
            client, secret = map(urllib.parse.unquote_plus, base64.b64decode(headers["authorization"][6:]).decode().split(":"))

        if client not in self.secrets:
            raise OAuthError("invalid_client", "unknown client", 401)
        if secret is None and self.quirks.needs_secret and not secret_is_optional:
            raise OAuthError("invalid_request", "client_secret is missing.")
        if secret is not None and not (self.quirks.needs_secret and secret == self.secrets[client]):
            raise OAuthError("invalid_client", "wrong client secret", 401)
        return client

    def _check_scopes(self, form: Form) -> None:
        for scope in form.get("scope", "").split():
            if scope not in self.quirks.scopes:
                raise OAuthError("invalid_scope", f"unknown scope {scope}")

    def _login_page(self, fields: Form) -> Answer:
        inputs = "".join(f'<input type="{"hidden" if value else "text"}" name="{html.escape(name)}" value="{html.escape(value)}">'
                         for name, value in (fields | {"login": ""}).items())
        page = f'<!doctype html><title>Sign-in</title><main><h1>Sign-in</h1><form method="post" action="?">{inputs}' \
               "<button>Sign in</button></form></main>"
        return Answer(200, page, {"X-Frame-Options": self.quirks.frame_options} if self.quirks.frame_options else {})

    def _authorize(self, form: Form, headers: Form) -> Answer:
        redirect = form.get("redirect_uri", "")
        is_native = re.fullmatch(r"http://(127\.0\.0\.1|localhost|\[::1\]):\d+(/callback)?", redirect) is not None
        is_allowed = redirect in self.redirects or (is_native and self.quirks.any_loopback_port)
        if form.get("client_id") != (self.quirks.device_client if is_native else self.quirks.browser_client) or not is_allowed:
            return Answer(400, "The client or its redirect_uri is not registered.")

        def back(result: Form) -> Answer:
            return Answer(303, "", {"Location": f"{form['redirect_uri']}?{urllib.parse.urlencode(result | {'state': form['state']})}"})

        try:
            self._check_scopes(form)
        except OAuthError as error:
            return back(error.body)
        if form.get("code_challenge_method") != "S256":
            return back({"error": "invalid_request", "error_description": "PKCE is required"})

        asked, asks_consent = form, form.get("prompt") == "consent"
        if asks_consent and self.quirks.consent == "refused":
            return back({"error": "access_denied", "error_description": "an administrator must approve"})
        if not asks_consent and self.quirks.consent == "required":
            form = form | {"scope": form["scope"].replace("offline_access", "")}

        remembered = headers.get("cookie", "").partition("provider_user=")[2].partition(";")[0] if self.quirks.has_session else ""
        user = form.get("login", remembered)
        if user not in self.users:
            is_silent = form.get("prompt") == "none" and self.quirks.has_session
            return back({"error": "login_required"}) if is_silent else self._login_page(asked)

        code = secrets.token_urlsafe()
        self.codes[code] = Grant("native" if is_native else "browser", form, user)
        answer = back({"code": code})
        answer.headers["Set-Cookie"] = f"provider_user={user}; Path=/; HttpOnly; Secure; SameSite=None"
        return answer

    def _begin_device_flow(self, form: Form, headers: Form) -> Json:
        client = self._authenticate(form, headers, secret_is_optional=True)
        if client != self.quirks.device_client:
            raise OAuthError("unauthorized_client", "this type of client cannot use the device flow")
        self._check_scopes(form)
        if self.quirks.device_pkce == "required" and form.get("code_challenge_method") != "S256":
            raise OAuthError("invalid_request", "Missing parameter: code_challenge_method")

        user_code = secrets.token_hex(4).upper()
        self.codes[f"device-{user_code}"] = Grant("device", form | {"client_id": client})
        page = f"{self.origin}/activate"
        links = {name: f"{page}?user_code={user_code}" if name.endswith("complete") else page for name in self.quirks.verification}
        return {"device_code": f"device-{user_code}", "user_code": user_code, "expires_in": 600, "interval": 1, **links}

    def _activate(self, form: Form) -> Answer:
        if form.get("login") not in self.users or f"device-{form.get('user_code')}" not in self.codes:
            return self._login_page({"user_code": form.get("user_code", "")})
        self.approve(form["user_code"], form["login"])
        return Answer(200, "The device is logged in.")

    def _redeem(self, form: Form, headers: Form) -> Json:
        client = self._authenticate(form, headers)
        grant_type = form.get("grant_type", "")
        is_refresh = grant_type == "refresh_token"
        store = self.refresh_tokens if is_refresh else self.codes
        parameters = {"refresh_token": "refresh_token", "authorization_code": "code", DEVICE_GRANT: "device_code"}
        key = form.get(parameters.get(grant_type, ""), "")

        grant = store.get(key)
        if grant is None or grant.request["client_id"] != client:
            raise OAuthError("invalid_grant", "the code or token is unknown, or has been used")
        if not grant.user:
            raise OAuthError("authorization_pending", status=self.quirks.pending_status)
        if grant.user not in self.users:
            raise OAuthError("invalid_grant", "the user is disabled")
        if self.quirks.browser_needs_origin and (grant.flow == "browser") != ("origin" in headers):
            raise OAuthError("invalid_request", "the tokens of a single-page application, and only those, need a cross-origin request")
        if not is_refresh:
            self._check_proof(grant, form)

        keeps_token = is_refresh and not self.quirks.rotates
        if not keeps_token:
            del store[key]
        return self._issue(grant, is_refresh)

    def _check_proof(self, grant: Grant, form: Form) -> None:
        if form.get("redirect_uri") != grant.request.get("redirect_uri"):
            raise OAuthError("invalid_grant", "another redirect_uri")
        if grant.flow == "device" and self.quirks.device_pkce == "ignored":
            return

        verifier = form.get("code_verifier")
        challenge = verifier and b64(hashlib.sha256(verifier.encode()).digest())
        if challenge != grant.request.get("code_challenge") or (verifier and not 43 <= len(verifier) <= 128):
            raise OAuthError("invalid_grant", "PKCE verification failed")

    # ---- tokens and claims ----

    def _profile(self, grant: Grant) -> Json:
        claims = dict(self.users[grant.user])
        groups, email = claims.pop("groups", []), claims.pop("email", None)
        if email and "email" in grant.scopes:
            claims = {"email": email} | ({"email_verified": True} if self.quirks.email_verified else {}) | claims
        if email and self.quirks.hosted_domain:
            claims["hd"] = email.partition("@")[2]

        has_groups = self.quirks.groups == "always" or (self.quirks.groups == "scope" and "groups" in grant.scopes)
        if has_groups and self.quirks.groups_max is not None and len(groups) > self.quirks.groups_max:
            source = {"endpoint": f"{self.other_origin}/users/{claims['sub']}/getMemberObjects"}
            claims |= {"_claim_names": {"groups": "src1"}, "_claim_sources": {"src1": source}}
        elif has_groups and groups:
            claims[self.quirks.groups_claim] = groups
        return claims

    def _userinfo(self, headers: Form) -> Json:
        grant = self.access_tokens.get(headers.get("authorization", "").removeprefix("Bearer "))
        if grant is None or grant.user not in self.users:
            raise OAuthError("invalid_token", status=401)

        claims = self._profile(grant)
        if self.quirks.groups_max is not None:  # Entra ID has groups only in its tokens
            return {name: claims[name] for name in ("sub", "email") if name in claims}
        return claims

    def _issue(self, grant: Grant, is_refresh: bool = False) -> Json:
        access_token = secrets.token_urlsafe(self.quirks.access_token_bytes)[:self.quirks.access_token_bytes]
        self.access_tokens[access_token] = grant
        tokens: Json = {"access_token": access_token, "token_type": "Bearer", "expires_in": int(self.access_life or self.life)}

        if "openid" in grant.scopes:
            claims = {"sub": self.users[grant.user]["sub"]} if self.quirks.thin_id_token else self._profile(grant)
            now = int(time.time())
            claims |= {"aud": grant.request["client_id"], "iat": now, "exp": now + self.life, "jti": secrets.token_hex(8),
                       "nonce": None if is_refresh else grant.request.get("nonce"),
                       "at_hash": self.keys[0].at_hash(access_token) if self.quirks.at_hash else None}
            tokens["id_token"] = self.token(**claims)

        is_offline = "offline_access" in grant.scopes or grant.request.get("access_type") == "offline"
        may_refresh = is_offline or grant.flow in self.quirks.refresh_without_scope
        if may_refresh and (self.quirks.rotates or not is_refresh):
            tokens["refresh_token"] = secrets.token_urlsafe()
            self.refresh_tokens[tokens["refresh_token"]] = grant
        return tokens
