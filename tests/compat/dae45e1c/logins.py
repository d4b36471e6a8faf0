"""A program for single sign-on as release 0.4.0 added it: the settings, claims, JWTs as tokens, `hillock login`, and the verb `monitor`."""

import http.client
import json
import os
import pathlib
import socket
import tempfile

from support import WAIT_S, ask, attempt, background, broker, finish, run, same, until
from support.provider import Key, Provider

# A loopback address of this process alone, so that no other test has these ports.
HOST = f"127.{64 + (os.getpid() >> 16)}.{os.getpid() >> 8 & 255}.{os.getpid() & 255}"
BROKER_PORT, GATEWAY_PORT = 20000, 20001
REFUSED = 5
CLUSTER_ISSUER = "https://kubernetes.invalid"  # its keys are in a file, so the broker does not connect to it
ANN = {"sub": "u1", "email": "ann@example.com", "email_verified": True}
DEFINITIONS = {
    "version": 1,
    "principals": [
        {"name": "ann", "claims": ["corp:email=ann@example.com"]},
        {"name": "ops", "claims": ["corp:groups=Site Reliability", "corp:realm_access.roles=ops"]},
        {"name": "jobs", "claims": ["k8s:sub=system:serviceaccount:jobs:*"]},
        {"name": "wall", "token_file": "wall.token"},
    ],
    "rules": [
        {"effect": "deny", "principal": "wall", "verbs": ["*"], "target": "*", "vnet": "*"},
        {"effect": "allow", "principal": "wall", "verbs": ["monitor"], "target": "*", "vnet": "*"},
    ],
}


def private_file(path, text):
    path.touch(0o600)
    path.write_text(text)
    return path


def submitter(*credentials):
    """The principal that a task gets if it is submitted over TCP, or the exit status of a refusal."""
    done = attempt("--server", remote, *credentials, "submit", "mail", "--payload", "hello", "-o", "id")
    return done.returncode or ask("task", "show", done.stdout.strip())["principal"]


def principal_of(token):
    return submitter("--token-file", private_file(scratch / "jwt", token))


def claims_choose_the_principal():
    until(lambda: principal_of(key.token(provider.issuer, **ANN)) == "ann")  # the broker has fetched the keys
    until(lambda: principal_of(key.token(CLUSTER_ISSUER, sub="system:serviceaccount:jobs:mailer")) == "jobs")
    same(principal_of(key.token(provider.issuer, sub="u2", groups=["staff", "Site Reliability"], aud=["other", "hillock"])), "ops")
    same(principal_of(key.token(provider.issuer, sub="u3", realm_access={"roles": ["ops"]})), "ops")
    same(principal_of(key.token(provider.issuer, **ANN, groups=["Site Reliability"])), "ann")

    for wrong in {"email_verified": False}, {"aud": "other"}, {"exp": 1000000000}:
        same(principal_of(key.token(provider.issuer, **ANN | wrong)), REFUSED)
    same([row["claims"] for row in json.loads(run("export"))["principals"] if row["name"] == "ann"], [["corp:email=ann@example.com"]])


def the_command_logs_in():
    run("--server", remote, "login", "--issuer", provider.issuer, "--client-id", "hillock", "--scopes", "openid,email,offline_access")
    same(submitter(), "ann")
    run("--server", remote, "logout")
    same((submitter(), provider.revoked), (REFUSED, ["refresh"]))


def the_gateway_logs_in():
    def request(method, path, body=None, **headers):
        connection = http.client.HTTPConnection(HOST, GATEWAY_PORT, timeout=WAIT_S)
        connection.request(method, path, body and json.dumps(body), {"X-Hillock": "1", **headers})
        answer = connection.getresponse()
        return answer.status, answer.headers["Set-Cookie"], answer.read()

    token = key.token(provider.issuer, **ANN)
    with background(os.environ["HILLOCK"], "gateway", "--server", remote, "--listen", f"http://{HOST}:{GATEWAY_PORT}", "--oidc-issuer",
                    provider.issuer, "--oidc-client-id", "hillock", "--oidc-scopes", "openid,email,groups", "--oidc-token-origin",
                    provider.issuer):
        until(lambda: gateway_listens() and request("GET", "/v1/queues", Authorization=f"Bearer {token}")[0] == 200)
        same(request("GET", "/v1/queues")[0], 401)

        status, cookie, _ = request("POST", "/v1/login", {"token": token})
        same(status, 200)
        same(json.loads(request("GET", "/v1/login", Cookie=cookie.split(";")[0])[2])["principal"], "ann")


def a_monitor_sees_no_task():
    wall = "--server", remote, "--token-file", scratch / "wall.token"
    task = run("submit", "mail", "--payload", "secret", "-o", "id").strip()
    same(ask(*wall, "queue", "show", "mail")["name"], "mail")
    same(attempt(*wall, "task", "show", task).returncode != 0, True)

    mine = ask(*wall, "acl", "mine", "--test", "monitor:mail", "--test", "see:mail")
    same((mine["verbs"], mine["allowed"]), (["monitor"], ["monitor:mail"]))


def gateway_listens():
    with socket.socket() as probe:
        return probe.connect_ex((HOST, GATEWAY_PORT)) == 0


with tempfile.TemporaryDirectory(prefix="hillock_compat.") as name:
    scratch = pathlib.Path(name)
    key = Key(scratch / "key.pem")
    provider = Provider(key, ANN)
    remote = f"tcp://{HOST}:{BROKER_PORT}"
    (scratch / "keys.json").write_text(json.dumps(key.key_set))
    (scratch / "conf").write_text(f'oidc = "corp issuer={provider.issuer} audience=hillock refresh=30s; '
                                  f'k8s issuer={CLUSTER_ISSUER} audience=hillock keys={scratch}/keys.json"\n'
                                  'login_failures_max = 1000\n')
    private_file(scratch / "wall.token", "a-token-for-the-wall-0123456789\n")
    private_file(scratch / "site.json", json.dumps(DEFINITIONS))

    with broker(scratch / "data", "--config", scratch / "conf", "--listen", remote) as local:
        os.environ.update(HILLOCK_URL=local, HILLOCK_CONFIG=str(scratch / "config"))
        run("apply", "-f", scratch / "site.json")
        claims_choose_the_principal()
        the_command_logs_in()
        the_gateway_logs_in()
        a_monitor_sees_no_task()
finish()
