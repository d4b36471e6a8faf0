"""JWTs as tokens, from an issuer on loopback whose keys, claims and outages the tests choose."""

import concurrent.futures
import hashlib
import hmac
import json
import os
import subprocess
import threading
import time
import types
import unittest.mock
import urllib.error
import urllib.request
from pathlib import Path

from broker import HILLOCKD, Broker, Skip, contains, equal, main, wait_until
from cluster import Cluster
from gateway import Gateway
from package import hillock
from vendors import Answer, Form, Json, Key, Provider, b64, openssl


def check_setting(folder, setting):
    return subprocess.run([HILLOCKD, "--check-config", "--data", folder, "--oidc", setting], capture_output=True, text=True)


class Issuer(Provider):
    """A provider that can answer wrongly. `userinfo` has the answer for each access token: claims, a text, a status, or a function that
    returns one of these. `discovery` overrides members of that document."""

    def __init__(self, folder: Path, tls: bool = False) -> None:
        if "built without" in check_setting(folder, "corp issuer=https://a audience=b").stderr:
            raise Skip("hillockd was built without libjose")
        self.userinfo: Json = {}
        self.discovery: Json = {}
        self.asked: list[str] = []  # the access tokens that the userinfo endpoint got
        self.bearers: set[str | None] = set()  # the header Authorization of all other requests
        self.agents: set[str] = set()
        super().__init__(folder, tls=tls)

    def route(self, name: str, form: Form, headers: Form) -> Answer:
        self.agents.add(headers.get("user-agent", ""))
        if name == "userinfo_endpoint":
            return self.answer_userinfo(headers["authorization"].removeprefix("Bearer "))

        self.bearers.add(headers.get("authorization"))
        answer = super().route(name, form, headers)
        if name == "discovery" and isinstance(answer.body, dict):
            answer.body |= self.discovery
        return answer

    def answer_userinfo(self, access_token: str) -> Answer:
        self.asked.append(access_token)
        answer = self.userinfo.get(access_token, 401)
        answer = answer() if callable(answer) else answer
        return Answer(answer, "", {"Location": f"{self.url}/elsewhere"}) if isinstance(answer, int) else Answer(200, answer)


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

    def who(self, token, timeout=3):
        """The principal, or the reason for the refusal."""
        try:
            with hillock.blocking.Client(self.broker.url, token=token, timeout=timeout) as client:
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


def a_refusal_shows_the_audience_or_the_issuer(scratch: Path) -> None:
    site = Site(scratch, " audience=devices; second issuer={url} audience=third")
    token, wanted = site.issuer.token, '; the setting oidc has "hillock", "devices", "third"'
    for claims, cause in (({"aud": "account"}, f'another audience, "account"{wanted}'), ({"aud": ["a", 1, "b"]}, f', "a", "b"{wanted}'),
                          ({"aud": None}, f"has no audience{wanted}"), ({"aud": "\x1b[2J\n\xe4%s"}, '"?[2J???%s"'),
                          ({"aud": "x" * 5000}, 'xx...; the setting oidc has "hillock"'), ({"iss": "x" * 5000}, "xx..."),
                          ({"iss": site.issuer.url + "/"}, f'issuer "{site.issuer.url}/"')):
        contains(site.who(token(**claims)), cause)

    answer = Gateway(site.broker.url).ask("POST", "/v1/login", {"token": token(aud="account")}, 401, headers={"X-Hillock": "1"})
    contains(answer.json["error"]["text"], f'"account"{wanted}')


def a_key_set_without_a_signing_key_is_an_outage(scratch: Path) -> None:
    site = Site(scratch)
    key = site.issuer.keys[0]
    (scratch / "jwt").write_text(good := site.issuer.token())

    def is_reported() -> bool:
        return "with usable keys" in site.broker.run("doctor", "--token-file", scratch / "root.token", status=None).stdout

    unusable = [{**key.jwk, "kid": "other", "use": "enc"}, {"kty": "oct", "k": "AA"}, {"kty": "OKP", "crv": "X25519", "x": "AA"},
                {"kty": "RSA"}, 7]
    for keys, cause in ([], "is empty"), (unusable, "has no RSA, EC or EdDSA key"):
        site.issuer.keys = [types.SimpleNamespace(jwk=jwk) for jwk in keys]
        site.broker.wait_for(f"oidc down.*its key set {cause}")
        wait_until(is_reported, "doctor reports it")
        site.broker.run("queue", "ls", "--token-file", scratch / "jwt", "--timeout", "500ms", status=4)  # the key is withdrawn

        site.issuer.keys = [key]
        wait_until(lambda: not is_reported(), "doctor says that the keys are back")
        equal(site.who(good), "ann", "the principal")

    (scratch / "keys").mkdir()
    (scratch / "keys/set.json").write_text('{"keys": []}')
    other = Broker(scratch / "other", oidc=f'"corp issuer={site.issuer.url} audience=hillock keys={scratch}/keys/set.json"')
    other.wait_for("oidc down.*its key set is empty")
    equal("oidc ready" in other.text, False, "whether a broker that starts with it is ready")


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
    file.write_text(site.issuer.token(life=4))
    worker = site.broker.worker("job", "sleep 5; echo $HILLOCK_ATTEMPT", "--token-file", file)
    with hillock.blocking.Client(site.broker.url, token=site.issuer.token()) as client:
        task = client.submit("job")
        wait_until(lambda: client.state(task) == "started", "the start")
        file.write_text(site.issuer.token())
        equal(client.result(task, 30).strip(), b"1", "the attempt that gave the result")
    equal("no longer valid" in worker.output(), False, "whether the first token has ended the session")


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

    def reports_outage() -> bool:
        return "has not answered" in site.broker.run("doctor", "--token-file", scratch / "root.token", status=None).stdout
    wait_until(lambda: not reports_outage(), "doctor says that the provider is back")
    contains(site.who(site.issuer.token(life=-1), timeout=1), "the identity provider corp was unavailable until recently")
    equal((works(*during), works(*before)), ((True, True), (False, False)), "in the grace period")

    wait_until(lambda: works(*during) == (False, False), "both end after the grace period", pause_s=0.2)
    equal("unavailable" in site.who(site.issuer.token(life=-1)), False, "whether an expired JWT is still excused")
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


def sessions_are_renewed_on_one_follower_and_after_a_failover(scratch: Path) -> None:
    issuer, file = Issuer(scratch), scratch / "jwt"
    cluster = Cluster(scratch, oidc=issuer.setting).start()
    leader = cluster.whole()
    rule = {"effect": "allow", "principal": "ann", "verbs": ["*"], "target": "*", "vnet": "*"}
    (scratch / "site.json").write_text(json.dumps({"principals": PRINCIPALS[:1], "rules": [rule]}))
    cluster.run("apply", "-f", scratch / "site.json")
    file.write_text(issuer.token())
    cluster.options = ["--token-file", file]

    def renew(client: hillock.blocking.Client) -> None:
        token = issuer.token(life=7200)
        file.with_suffix(".next").write_text(token)
        file.with_suffix(".next").rename(file)
        wait_until(lambda: client._client._link.tokens.current == token, "the renewal")

    followers = [name for name in "abc" if name != leader]
    this_node = hillock._net._link.FEATURES | hillock._net._wire.ENUMS["Feature"]["ThisNode"]
    cluster.run("queue", "ls", at=followers[0])
    with unittest.mock.patch.dict(os.environ, HILLOCK_TOKEN_FILE=str(file)), unittest.mock.patch("hillock._net._renewal.LOOK_MAX", 0.1):
        with unittest.mock.patch("hillock._net._link.FEATURES", this_node), hillock.blocking.Client(cluster.url(followers[0])) as client:
            client.request("Stats")
            renew(client)

        with hillock.blocking.Client(cluster.urls(leader + "".join(followers))) as client:
            client.submit("job")
            cluster.end(leader)
            client.submit("job")
            renew(client)


def userinfo_adds_the_claims_that_the_id_token_lacks(scratch: Path) -> None:
    site = Site(scratch)
    issuer, bob, staff = site.issuer, "bob@example.com", ["Site Reliability"]
    unverified = "its email is ignored, because email_verified is not true"
    cases = [({}, {"groups": staff}, "ops"),
             ({"groups": ["guests"]}, {"groups": staff}, "claims with other values: "),
             ({}, {"email": bob, "email_verified": True}, "mail"),
             ({"email": bob}, {"email": bob, "email_verified": True}, "mail"),
             ({"email": bob}, {"email": "eve@example.com", "email_verified": True}, unverified),
             ({"email": bob}, {"email_verified": True}, unverified),
             ({"email": bob, "email_verified": False}, {"email": bob, "email_verified": True}, unverified),
             ({"email_verified": True}, {"email": bob}, unverified)]
    for number, (own, added, expected) in enumerate(cases):
        issuer.userinfo[f"at{number}"] = {"sub": "u2", **added}
        outcome = site.who(f"{issuer.token(sub='u2', **own)}~at{number}")
        equal(outcome == expected if expected.isalpha() else expected in outcome, True, f"{own} with {added} gave {outcome}")

    issuer.userinfo["signed~jwt"] = issuer.token(sub="u2", exp=None, groups=staff) + "\n"
    pair = f"{issuer.token(sub='u2', at_hash=b64(hashlib.sha256(b'signed~jwt').digest()[:16]))}~signed~jwt"
    equal([site.who(pair), site.who(pair), issuer.asked.count("signed~jwt")], ["ops", "ops", 1], "two logins, and their requests")
    equal({agent.split("/")[0] for agent in issuer.agents}, {"hillockd"}, "the User-Agent")


def a_wrong_pair_is_refused_with_its_cause(scratch: Path) -> None:
    site = Site(scratch)
    issuer, token = site.issuer, site.issuer.token
    for pair, cause in ((f"{token(at_hash=b64(bytes(16)))}~secret", "at_hash"), (f"{token(at_hash='')}~secret", "at_hash"),
                        (f"{token()}~", "printable"), (f"{token()}~secret\r\nX-More: 1", "printable"),
                        (f"{token(sub=None)}~secret", "no sub"), (f"{token(life=-1)}~secret", "has expired"),
                        (f"{token(aud='other')}~secret", "audience"), (f"{token()[:-8]}AAAAAAAA~secret", "not signed with a key")):
        contains(site.who(pair), cause)
    equal(issuer.asked, [], "the requests for tokens that are wrong by themselves")

    stranger = Key(scratch, "stranger")
    answers = [(401, "refuses the access token with status 401"), (302, "redirects are not followed"), ({"sub": "u1"}, "another sub"),
               ({}, "another sub"), ({"filler": "x" * 70000}, "more than 64 KiB"),
               (token(stranger, {"kid": "first"}), "not signed"), (token(aud="other"), 'another audience, "other"'),
               (f"{b64({'alg': 'RSA-OAEP', 'enc': 'A128GCM'})}.a.b.c.d", "encrypted")]
    for number, (answer, cause) in enumerate(answers):
        issuer.userinfo[f"secret{number}"] = answer
        contains(site.who(f"{token(sub=f'p{number}')}~secret{number}"), cause)
    equal(issuer.bearers, {None}, "the tokens that other URLs got")
    wait_until(lambda: "encrypted" in (site.broker.data / "audit.log").read_text(), "the last refusal in the audit log")
    equal("secret" in (site.broker.data / "audit.log").read_text(), False, "an access token in the audit log")

    issuer.userinfo["later"] = 503
    pair = f"{token()}~later"
    (scratch / "pair").write_text(pair)
    contains(site.broker.run("queue", "ls", "--token-file", scratch / "pair", "--timeout", "1s", status=4).stderr, "status 503")
    issuer.userinfo["later"] = {"sub": "u1"}
    wait_until(lambda: site.who(pair) == "ann", "a login once the endpoint is back")


def a_slow_or_refused_user_delays_nobody_else(scratch: Path) -> None:
    site, release = Site(scratch), threading.Event()
    issuer, slow_token = site.issuer, site.issuer.token()
    issuer.userinfo = {f"slow{number}": lambda: release.wait(60) and {"sub": "u1"} for number in range(40)}
    issuer.userinfo["quick"] = {"sub": "u2", "groups": ["Site Reliability"]}
    with concurrent.futures.ThreadPoolExecutor(80) as pool:
        fleet = pool.map(lambda number: site.who(f"{slow_token}~slow{number % 40}", 30), range(80))
        wait_until(lambda: len(issuer.asked) >= 8, "the first requests")
        issuer.keys = [Key(scratch, "second", curve=True), *issuer.keys]
        wait_until(lambda: site.who(f"{issuer.token(sub='u2')}~quick") == "ops", "another user's login with a new key")
        equal(len(set(issuer.asked) - {"quick"}), 8, "the requests of one user at a time")
        release.set()
        equal(set(fleet), {"ann"}, "the logins that have waited")
    equal(len([asked for asked in issuer.asked if asked != "quick"]), 40, "the requests for 40 tokens")

    guesser = issuer.token(sub="u3")
    with concurrent.futures.ThreadPoolExecutor(20) as pool:
        refusals = list(pool.map(lambda number: site.who(f"{guesser}~guess{number}", 1), range(20)))
    contains(" ".join(refusals), "has just failed for several tokens of this user")


def without_an_endpoint_the_id_token_counts_alone(scratch: Path) -> None:
    site = Site(scratch, " keys={url}/keys")
    equal(site.who(f"{site.issuer.token()}~access"), "ann", "the principal")
    contains(site.who(f"{site.issuer.token(sub='u2')}~access"), "the broker knows no userinfo endpoint")
    equal(site.issuer.asked, [], "the requests")


def eddsa_keys_sign_only_with_their_own_algorithm(scratch: Path) -> None:
    site = Site(scratch)
    token, rsa = site.issuer.token, site.issuer.keys[0]
    small, large = (Key(scratch, curve, edwards=curve) for curve in ("Ed25519", "Ed448"))
    site.issuer.keys, site.issuer.userinfo = [rsa, small, large], {"access": {"sub": "u1"}}
    wait_until(lambda: site.who(token(small)) == "ann", "the new keys count")
    for good in (token(large), token(small, {"alg": "Ed25519"}), token(large, {"alg": "Ed448"}), token(small, {"kid": None}),
                 f"{token(small, at_hash=b64(hashlib.sha512(b'access').digest()[:32]))}~access",
                 f"{token(large, at_hash=b64(hashlib.shake_256(b'access').digest(57)))}~access"):
        equal(site.who(good), "ann", "the principal")

    header, _, signature = token(small).split(".")
    for wrong in (token(small, {"alg": "Ed448"}), token(large, {"alg": "Ed25519"}), token(small, {"alg": "ES256"}),
                  token(rsa, {"alg": "EdDSA"}), token(small, {"kid": "Ed448"}), token(small)[:-2], token(small) + "A" * 200,
                  f"{header}.{token(sub='u9').split('.')[1]}.{signature}"):
        contains(site.who(wrong), "not signed with a key")
    small.jwk["use"] = "enc"
    wait_until(lambda: "not signed with a key" in site.who(token(small)), "a key for encryption does not count")


def the_habits_of_vendors_work_or_are_explained(scratch: Path) -> None:
    google = "google issuer=https://accounts.google.com audience=hillock keys={url}/keys"  # the issuer is only compared, not fetched
    site = Site(scratch, f" audience=devices trust_email=yes; {google}")
    token, key = site.issuer.token, site.issuer.keys[0]
    equal(site.who(token(aud="devices", azp="browser")), "ann", "the principal with the second audience")
    equal(site.who(token(sub="u2", email="bob@example.com")), "mail", "the principal with trust_email")
    contains(site.who(token(sub="u2", email="bob@example.com", email_verified=False)), "its email is ignored")
    wait_until(lambda: "a claim of google:sub=u1" in site.who(token(iss="accounts.google.com")), "Google's short issuer counts")
    contains(site.who(token(iss=site.issuer.url.removeprefix("http://"))), "issuer")

    for marker in ({"_claim_names": {"groups": "src1"}}, {"hasgroups": True}):
        contains(site.who(token(sub="u2", email="a@b", email_verified=False, **marker)),
                 "its groups are left out, because there are too many; email_verified is not true")

    others = [{**key.jwk, "kid": f"enc{number}", "use": "enc", "alg": "RSA-OAEP"} for number in range(4)] + [{"kty": "AKP"}, 7]
    newer = Key(scratch, "second")
    site.issuer.keys = [*(types.SimpleNamespace(jwk=jwk) for jwk in others), newer]
    wait_until(lambda: site.who(token(newer, {"kid": None})) == "ann", "a key after those for encryption and of unknown types counts")

    site.issuer.discovery = {"issuer": site.issuer.url + "/{tenantid}/v2.0"}
    site.broker.wait_for("oidc down.*for many tenants")


def a_jwt_is_limited_in_depth_and_values(scratch: Path) -> None:
    site = Site(scratch)
    token = site.issuer.token
    equal(site.who(token(groups=[f"{number:036}" for number in range(250)], text='\\"[{,' * 60)), "ann", "the principal with 250 groups")
    for wrong in (token(deep=json.loads("[" * 40 + "]" * 40)), token(wide=[0] * 2100), token(header={"wide": [0] * 70})):
        contains(site.who(wrong), "more than 2048 values")


def the_environment_names_the_cas_unless_the_setting_does(scratch: Path) -> None:
    issuer, missing = Issuer(scratch, tls=True), scratch / "none.pem"
    certificate = issuer.ca
    (scratch / "hashed").mkdir()
    (scratch / "hashed/ca.pem").write_bytes(certificate.read_bytes())
    openssl("rehash", scratch / "hashed")

    cases = [({}, "", "oidc down.*certificate"), ({"SSL_CERT_FILE": certificate}, "", "oidc ready"),
             ({"SSL_CERT_DIR": f"{missing}:{scratch}/hashed"}, "", "oidc ready"),
             ({"SSL_CERT_FILE": missing}, "", "oidc down.*none.pem .see SSL_CERT_FILE.: No such file"),
             ({"SSL_CERT_FILE": missing}, f" ca={certificate}", "oidc ready")]
    for number, (variables, option, line) in enumerate(cases):
        with unittest.mock.patch.dict(os.environ, {name: str(value) for name, value in variables.items()}):
            Broker(scratch / f"data{number}", oidc=f'{issuer.setting[:-1]}{option}"').wait_for(line)


def a_wrong_setting_is_refused(scratch):
    for setting, cause in (("corp issuer=https://id.example", "audience are required"), ("issuer=https://a audience=b", "its name"),
                           ("corp issuer=http://id.example audience=a", "https://"),
                           ("corp issuer=https://a audience=b key=c", "the options are"),
                           ("corp issuer=http://127.0.0.1:1@id.example audience=a", "https://"),
                           ("corp issuer=https://a audience=b trust_email=true", "yes or no"),
                           ("corp issuer=https://a" + " audience=b" * 9, "at most 8 audiences"),
                           ("one issuer=https://a audience=b audience=c; two issuer=https://a audience=d audience=c", "same issuer"),
                           ("corp issuer=https://a/{tenantid}/v2.0 audience=b", "id of your tenant"),
                           ("corp issuer=https://a audience=b token_file=/t", "needs keys")):
        checked = check_setting(scratch, setting)
        equal(checked.returncode, 1, "the exit status")
        contains(checked.stderr, cause)


main([sessions_are_renewed_on_one_follower_and_after_a_failover,
      claims_choose_the_principal, wrong_tokens_are_refused_with_their_cause, keys_rotate,
      a_refusal_shows_the_audience_or_the_issuer, a_key_set_without_a_signing_key_is_an_outage,
      an_unknown_key_is_fetched_at_once_and_with_the_brokers_token, a_worker_goes_on_with_the_next_token_of_its_file,
      sessions_outlive_their_token_only_while_the_provider_is_down, a_cluster_accepts_a_jwt_at_every_node_and_after_a_failover,
      userinfo_adds_the_claims_that_the_id_token_lacks, a_wrong_pair_is_refused_with_its_cause, a_slow_or_refused_user_delays_nobody_else,
      without_an_endpoint_the_id_token_counts_alone, eddsa_keys_sign_only_with_their_own_algorithm,
      the_habits_of_vendors_work_or_are_explained, a_jwt_is_limited_in_depth_and_values,
      the_environment_names_the_cas_unless_the_setting_does, a_wrong_setting_is_refused])
