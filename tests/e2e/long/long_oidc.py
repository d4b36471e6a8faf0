"""JWTs as tokens, from an issuer on loopback whose keys, claims and outages the tests choose."""

import base64
import hashlib
import hmac
import http.server
import json
import subprocess
import threading
import time
import urllib.error
import urllib.request

from broker import HILLOCKD, Broker, Skip, contains, equal, main, wait_until
from cluster import Cluster
from gateway import Gateway
from package import hillock


def b64(data):
    return base64.urlsafe_b64encode(data if isinstance(data, bytes) else json.dumps(data).encode()).rstrip(b"=").decode()


def openssl(*args, data=None):
    return subprocess.run(["openssl", *map(str, args)], input=data, check=True, capture_output=True).stdout


def check_setting(folder, setting):
    return subprocess.run([HILLOCKD, "--check-config", "--data", folder, "--oidc", setting], capture_output=True, text=True)


class Key:
    def __init__(self, folder, name, curve=False):
        self.path, self.name, self.alg = folder / f"{name}.pem", name, "ES256" if curve else "RS256"
        options = ("EC", "ec_paramgen_curve:P-256") if curve else ("RSA", "rsa_keygen_bits:2048")
        openssl("genpkey", "-algorithm", options[0], "-pkeyopt", options[1], "-out", self.path)
        der = openssl("pkey", "-in", self.path, "-pubout", "-outform", "DER")
        self.jwk = {"kid": name, **({"kty": "EC", "crv": "P-256", "x": b64(der[-64:-32]), "y": b64(der[-32:])} if curve else
                                    {"kty": "RSA", "n": b64(der[-261:-5]), "e": "AQAB"})}

    def sign(self, data):
        der = openssl("dgst", "-sha256", "-sign", self.path, data=data)
        if self.alg == "RS256":
            return der
        return b"".join(number.rjust(32, b"\0")[-32:] for number in (der[4:4 + der[3]], der[6 + der[3]:]))


class Issuer:
    def __init__(self, folder):
        issuer = self
        if "built without" in check_setting(folder, "corp issuer=https://a audience=b").stderr:
            raise Skip("hillockd was built without libjose")

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                issuer.bearers.add(self.headers["Authorization"])
                keys = {"keys": [key.jwk for key in issuer.keys]}
                self.send_response(503 if issuer.down else 200)
                self.end_headers()
                discovery = {"issuer": issuer.url, "jwks_uri": f"{issuer.url}/keys"}
                self.wfile.write(json.dumps(keys if self.path == "/keys" else discovery).encode())

            def log_message(self, *_):
                pass
        self.keys, self.down, self.bearers = [Key(folder, "first")], False, set()
        server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.url = f"http://127.0.0.1:{server.server_port}"
        self.setting = f'"corp issuer={self.url} audience=hillock refresh=200ms"'

    def token(self, key=None, header={}, life=600, **claims):
        key, claims = key or self.keys[0], {"iss": self.url, "aud": "hillock", "sub": "u1", "exp": time.time() + life, **claims}
        signed = f"{b64({'alg': key.alg, 'kid': key.name, **header})}.{b64({k: v for k, v in claims.items() if v is not None})}"
        return f"{signed}.{b64(key.sign(signed.encode()))}"


PRINCIPALS = [{"name": "ann", "claims": ["corp:sub=u1"]}, {"name": "mail", "claims": ["corp:email=bob@example.com"]},
              {"name": "ops", "claims": ["corp:groups=Site Reliability", "corp:realm.roles=admin"]},
              {"name": "pods", "claims": ["corp:sub=system:serviceaccount:jobs:*"], "vnets": ["jobs"]},
              {"name": "gone", "claims": ["corp:sub=u9"], "disabled": True}, {"name": "root", "token_file": "root.token"}]


class Site:
    def __init__(self, scratch, options=""):
        self.scratch, self.issuer = scratch, Issuer(scratch)
        self.settings = {"oidc": self.issuer.setting[:-1] + options.format(url=self.issuer.url) + '"', "login_failures_max": 1000}
        self.broker = Broker(scratch / "data", **self.settings)
        self.broker.wait_for("oidc ready")
        (scratch / "root.token").write_text("0123456789abcdef0123\n")
        self.apply(PRINCIPALS, first=True)

    def apply(self, principals, first=False):
        rule = {"effect": "allow", "principal": "root", "verbs": ["*"], "target": "*", "vnet": "*"}
        (self.scratch / "site.json").write_text(json.dumps({"principals": principals, "rules": [rule]}))
        self.broker.run("apply", "-f", self.scratch / "site.json", *(() if first else ("--token-file", self.scratch / "root.token")))

    def who(self, token):
        """The principal, or the reason for the refusal."""
        try:
            with hillock.blocking.Client(self.broker.url, token=token, timeout=3) as client:
                return client.request("AccessToken")["specs"][0]["name"]
        except hillock.Error as error:
            return str(error)


def http_status(method, url, body=None, cookie=""):
    request = urllib.request.Request(url, body and json.dumps(body).encode(), {"X-Hillock": "1", "Cookie": cookie}, method=method)
    try:
        with urllib.request.urlopen(request, timeout=20) as answer:
            return answer.status, (answer.headers["Set-Cookie"] or "").split(";")[0]
    except urllib.error.HTTPError as error:
        return error.code, ""


def claims_choose_the_principal(scratch):
    site = Site(scratch)
    token = site.issuer.token
    for claims, principal in (({}, "ann"), ({"groups": ["a", "Site Reliability"]}, "ann"), ({"aud": ["other", "hillock"]}, "ann"),
                              ({"sub": "u2", "groups": ["a", "Site Reliability"]}, "ops"),
                              ({"sub": "u2", "realm": {"roles": ["admin"]}}, "ops"),
                              ({"sub": "u2", "email": "bob@example.com", "email_verified": True}, "mail"),
                              ({"sub": "system:serviceaccount:jobs:mailer", "filler": "x" * 1700}, "pods")):
        equal(site.who(token(**claims)), principal, f"the principal of {claims!r:.100}")
    for claims in ({"sub": "u2", "email": "bob@example.com"}, {"sub": "u9", "groups": ["Site Reliability"]}, {"sub": "u1x"},
                   {"sub": "u2", "sub=system:serviceaccount:jobs:": "x"}):
        contains(site.who(token(**claims)), "no enabled principal has a claim of corp:sub=u")
    wait_until(lambda: "corp:sub=u2" in (site.broker.data / "audit.log").read_text(), "the subject in the audit log")
    contains((site.broker.data / "identity").read_text(), "format 4")
    site.broker.run("checkpoint", "--token-file", scratch / "root.token")
    site.broker.end(9)
    site.broker = Broker(scratch / "data", **site.settings)
    equal(site.who(token()), "ann", "the principal after a restart")


def wrong_tokens_are_refused_with_their_cause(scratch):
    site = Site(scratch)
    token, good = site.issuer.token, site.issuer.token()
    header, claims, signature = good.split(".")
    by_public_key = f"{b64({'alg': 'HS256', 'kid': 'first'})}.{claims}"
    secret = openssl("pkey", "-in", site.issuer.keys[0].path, "-pubout")
    stranger = Key(scratch, "stranger")
    for wrong, cause in ((token(iss=site.issuer.url + "/"), "issuer"), (token(iss=[site.issuer.url]), "issuer"),
                         (token(aud="other"), "audience"), (token(aud=None), "audience"),
                         (token(life=-1), "has expired"), (token(exp=None), "no expiry"),
                         (token(exp="9999999999"), "no expiry"), (token(nbf=time.time() + 300), "not valid yet"),
                         (token(iat=time.time() + 300), "not valid yet"), (f"{b64({'alg': 'none'})}.{claims}.", "must be signed"),
                         (f"{by_public_key}.{b64(hmac.digest(secret, by_public_key.encode(), hashlib.sha256))}", "must be signed"),
                         (token(header={"alg": "PS256"}), "not signed with a key"), (token(header={"crit": ["x"]}), "critical"),
                         (token(stranger, {"kid": "first", "jwk": stranger.jwk}), "not signed with a key"),
                         (token(stranger), "not signed with a key"), (token(events={}), "no credential"),
                         (f"{header}.{token(sub='u9').split('.')[1]}.{signature}", "not signed with a key"),
                         (f"{header}.{claims}.", "not signed with a key"), (f"{header}.{claims}", "well-formed"),
                         ("eyJ.!.!", "well-formed")):
        contains(site.who(wrong), cause)
        equal(site.who(good), "ann", "a good token afterwards")


def keys_rotate(scratch):
    site = Site(scratch)
    old, new = site.issuer.token(), Key(scratch, "second", curve=True)
    site.issuer.keys = [new]
    wait_until(lambda: site.who(site.issuer.token()) == "ann", "the new key counts")
    contains(site.who(old), "not signed with a key")


def an_unknown_key_is_fetched_at_once_and_with_the_brokers_token(scratch):
    (scratch / "secrets").mkdir()
    (scratch / "secrets/token").write_text("of-the-broker\n")
    site = Site(scratch, f" refresh=1h keys={{url}}/keys token_file={scratch}/secrets/token")
    site.issuer.keys = [Key(scratch, "second")]
    time.sleep(5)  # newer keys are not fetched again
    equal((site.who(site.issuer.token()), site.issuer.bearers), ("ann", {"Bearer of-the-broker"}), "the login, and what the issuer saw")


def a_worker_goes_on_with_the_next_token_of_its_file(scratch):
    site, file = Site(scratch), scratch / "jwt"
    file.write_text(site.issuer.token(life=2))
    worker = site.broker.worker("job", "sleep 4; echo $HILLOCK_ATTEMPT", "--token-file", file)
    with hillock.blocking.Client(site.broker.url, token=site.issuer.token()) as client:
        task = client.submit("job")
        wait_until(lambda: client.state(task) == "started", "the start")
        file.write_text(site.issuer.token())
        equal(client.result(task, 30).strip(), b"1", "the attempt that gave the result")
    worker.wait_for("no longer valid")


def sessions_outlive_their_token_only_while_the_provider_is_down(scratch):
    site = Site(scratch)
    gateway = Gateway(site.broker.url)
    base = f"http://127.0.0.1:{gateway.port}/v1"

    def log_in(life):
        token = site.issuer.token(life=life)
        client = hillock.blocking.Client(site.broker.url, token=token, timeout=2)
        client.request("queue list")
        return client, http_status("POST", f"{base}/login", {"token": token})[1]

    def works(client, cookie):
        try:
            client.request("queue list")
        except hillock.Error:
            client = None
        return client is not None, http_status("GET", f"{base}/queues", cookie=cookie)[0] == 200
    before = log_in(1.5)
    equal(works(*before), (True, True), "a session and a login")
    wait_until(lambda: works(*before) == (False, False), "both end with their token", pause_s=0.2)
    time.sleep(0.5)
    during = log_in(1.5)
    site.issuer.down = True
    site.broker.wait_for("oidc down.*status 503")
    time.sleep(3)
    equal((works(*during), works(*before), site.who(site.issuer.token())), ((True, True), (False, False), "ann"), "during the outage")
    contains(site.who(site.issuer.token(life=-1)), "has expired, and the identity provider corp is unavailable")
    (scratch / "expired").write_text(site.issuer.token(life=-1))
    site.broker.run("queue", "ls", "--token-file", scratch / "expired", "--timeout", "1s", status=4)
    contains(site.broker.run("doctor", "--token-file", scratch / "root.token", status=None).stdout, "an identity provider has not answered")
    log_in(600)
    equal(works(*during), (True, True), "after another login has removed the expired ones")
    site.issuer.down = False
    wait_until(lambda: works(*during) == (False, False), "both end after the outage", pause_s=0.2)
    after = log_in(600)
    site.apply([{"name": "ann", "claims": ["corp:sub=u2"]}])
    wait_until(lambda: works(*after) == (False, False), "both end with the claim", pause_s=0.2)


def a_cluster_accepts_a_jwt_at_every_node_and_after_a_failover(scratch):
    issuer = Issuer(scratch)
    cluster = Cluster(scratch, oidc=issuer.setting).start()
    cluster.whole()
    rule = {"effect": "allow", "principal": "ann", "verbs": ["*"], "target": "*", "vnet": "*"}
    (scratch / "site.json").write_text(json.dumps({"principals": PRINCIPALS[:1], "rules": [rule]}))
    cluster.run("apply", "-f", scratch / "site.json")
    (scratch / "jwt").write_text(issuer.token())
    cluster.options = ["--token-file", scratch / "jwt"]
    for name in "abc":
        cluster.run("submit", "job", at=name)
    cluster.end(cluster.leader())
    wait_until(lambda: cluster.ask("queue", "show", "job")["ready"] == 3, "the tasks at the new leader")


def a_wrong_setting_is_refused(scratch):
    for setting, cause in (("corp issuer=https://id.example", "audience are required"), ("issuer=https://a audience=b", "its name"),
                           ("corp issuer=http://id.example audience=a", "https://"),
                           ("corp issuer=https://a audience=b key=c", "the options are"),
                           ("corp issuer=http://127.0.0.1:1@id.example audience=a", "https://"),
                           ("corp issuer=https://a audience=b token_file=/t", "needs keys")):
        checked = check_setting(scratch, setting)
        equal(checked.returncode, 1, "the exit status")
        contains(checked.stderr, cause)


main([claims_choose_the_principal, wrong_tokens_are_refused_with_their_cause, keys_rotate,
      an_unknown_key_is_fetched_at_once_and_with_the_brokers_token, a_worker_goes_on_with_the_next_token_of_its_file,
      sessions_outlive_their_token_only_while_the_provider_is_down, a_cluster_accepts_a_jwt_at_every_node_and_after_a_failover,
      a_wrong_setting_is_refused])
