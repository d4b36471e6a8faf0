"""RXON workers that log in with a client certificate.

Usage: run.py scenarios_rxon_certificates BUILD_DIR [TEST...]"""

import os
import pathlib
import re
import shutil
import socket
import ssl

from broker import BUILD, HILLOCKD, WAIT_S, Process, Skip, contains, equal, main, wait_until
from package import ROOT
from rxon_workers import REQUESTS, Site, Worker
from scenarios_rxon import run_the_real_client

CERTS = (BUILD / "tests/certs").resolve()
LISTENS = r"listens on https://127\.0\.0\.1:(\d+)\n"


class TlsSite(Site):
    """The certificate client-dns belongs to the principal fleet, and the others to none."""

    def __init__(self, scratch: pathlib.Path, closed: bool = True, admin: bool = True, plain_token: str = "") -> None:
        if not (CERTS / "ca.pem").exists():
            raise Skip(f"{HILLOCKD} was built without TLS")
        if plain_token:
            (scratch / "first").write_text(plain_token)
            super().__init__(scratch, admin_token_file=f'"{scratch}/first"')
            self.token = plain_token
            (scratch / "token").write_text(plain_token)
        else:
            super().__init__(scratch, closed=closed)
        if closed:
            self.add_fleet()
        self.flags = ("--listen", "https://127.0.0.1:0", "--https-cert", f"{CERTS}/server.pem", "--https-key", f"{CERTS}/server.key",
                      "--https-client-ca", f"{CERTS}/ca.pem", *(["--token-file", str(scratch / "token")] if closed and admin else []))
        self.new_gateway()

    def add_fleet(self) -> None:
        self.ask("principal", "add", "fleet", "--certificates", "worker.example")

    def new_gateway(self) -> None:
        super().new_gateway()
        self.tls_port = int(self.gateway.wait_for(LISTENS).group(1))


class Certified(Worker):
    site: TlsSite

    def __init__(self, site: TlsSite, name: str = "w1", token: str = "not-used", certificate: str = "client-dns") -> None:
        super().__init__(site, name=name, token=token)
        self.tls, self.headers = ssl.create_default_context(cafile=CERTS / "ca.pem"), b""
        if certificate:
            self.tls.load_cert_chain(CERTS / f"{certificate}.pem", CERTS / f"{certificate}.key")

    def send(self, data: bytes) -> socket.socket:
        link = self.tls.wrap_socket(socket.create_connection(("127.0.0.1", self.site.tls_port), WAIT_S), server_hostname="127.0.0.1")
        REQUESTS[link] = tuple(data[:2000].decode("latin-1").split(" ")[:2])
        link.sendall(data.replace(b"\r\n", b"\r\n" + self.headers, 1))
        return link


def a_certificate_is_enough_whatever_the_placeholder(scratch: pathlib.Path) -> None:
    site = TlsSite(scratch)
    workers = [Certified(site, f"n{i}", token) for i, token in enumerate(("not-used", " ", "a-placeholder-of-many-characters"))]
    for w, link in [(w, w.begin("register")) for w in workers]:  # all before the gateway has looked the certificate up
        w.answer(link)
    for w in workers:
        number = site.submit()
        w.settle(w.ask("poll"))
        site.until(number, state="done")
        w.ask("socket", want=101)
    site.gateway.stop()


def work_outlives_a_new_access_token_and_a_new_gateway(scratch: pathlib.Path) -> None:
    site = TlsSite(scratch)
    w = Certified(site).register()
    numbers = [site.submit("--max-attempts", 1) for _ in range(3)]
    first, second, third = (w.ask("poll") for _ in numbers)
    w.token = w.ask("token")["access_token"]
    w.settle(first)
    Worker(site, token=w.token).settle(second)
    site.new_gateway()
    w.settle(third)
    equal([site.until(number, acquired=1)["state"] for number in numbers], ["done"] * 3, "ends")
    site.gateway.stop()


def a_certificate_gives_no_more_than_its_principal_has(scratch: pathlib.Path) -> None:
    site = TlsSite(scratch)
    for request in "register", "token", "register":
        contains(Certified(site, certificate="client-cn").ask(request, want=401)["error"], "certificate matches no principal")
        contains(Certified(site, certificate="").ask(request, want=401)["error"], "token")
    w = Certified(site).register()
    w.answer(w.send(b"GET /v1/queues HTTP/1.1\r\nHost: localhost\r\nX-Worker-Token: any\r\n\r\n"), 401)
    w.headers = b"Origin: https://elsewhere.example\r\n"
    w.ask("token", want=403)
    w.headers = b""
    site.ask("acl", "add", "deny", "fleet", "serve", "secret")
    Certified(site, "w2").ask("register", want=403, supported_skills=["secret"])
    Certified(site, "w3", site.token).register(supported_skills=["secret"])  # a real token goes first
    site.ask("principal", "rm", "fleet", "--yes")
    wait_until(lambda: "certificate matches no principal" in str(w.ask("register", want=None)), "the refusal")
    site.add_fleet()
    wait_until(lambda: w.ask("register", want=None) == {"status": "registered"}, "the return of the principal")
    site.gateway.stop()


def a_valid_token_keeps_its_principal_beside_a_certificate(scratch: pathlib.Path) -> None:
    site = TlsSite(scratch, plain_token="the-free-text-of-admin-token-file")
    site.ask("principal", "add", "guest", "--certificates", "guest.example")
    site.ask("acl", "add", "deny", "fleet", "serve", "secret")
    parentless = site.ask("token", "access", "--certificate", "guest.example")["secret"]  # of the same form as one from a JWT
    for number, token in enumerate((site.token, parentless)):
        Certified(site, f"n{number}", token).register(supported_skills=["secret"])
    expired = parentless[:21] + "01" + "0" * 14 + parentless[37:]
    forged = parentless[:-8] + "0" * 8
    for number, token in enumerate((expired, forged, "a-placeholder-of-many-characters")):
        Certified(site, f"m{number}", token).ask("register", want=403, supported_skills=["secret"])
    site.gateway.stop()


def a_placeholder_is_one_failed_login(scratch: pathlib.Path) -> None:
    site = TlsSite(scratch)
    w = Certified(site, token="a-placeholder-of-many-characters").register()
    before = site.ask("stats")["logins_failed_total"]
    for _ in range(15):
        w.register()
        Certified(site, "w2").register()
    equal((before <= 1, site.ask("stats")["logins_failed_total"]), (True, before), "failed logins")
    Certified(site, token=w.token, certificate="client-cn").ask("register", want=401)
    site.gateway.stop()


def the_session_of_a_certificate_depends_on_a_secret(scratch: pathlib.Path) -> None:
    def session(w: Worker) -> str:
        w.register()
        return str(wait_until(lambda: [row["session"] for row in site.ask("worker", "ls") if row["name"] == w.name], "the worker")[-1])
    site = TlsSite(scratch)
    w = Certified(site)
    first = session(w)
    site.new_gateway()
    equal(session(w), first, "the session after a restart")
    (scratch / "token").write_text(site.ask("token", "add", "ops")["secret"])
    site.new_gateway()
    equal(session(w) != first, True, "another session with another token of the gateway")
    one, two = (Worker(site, name="w2", token=site.ask("token", "access", "--certificate", "worker.example")["secret"]) for _ in range(2))
    equal(session(one) != session(two), True, "access tokens from elsewhere share no session")
    site.gateway.stop()


def a_gateway_that_cannot_look_a_certificate_up_says_so(scratch: pathlib.Path) -> None:
    site = TlsSite(scratch, admin=False)
    contains(Certified(site).ask("register", want=401)["error"], "--token-file")
    Certified(site, token=site.token).register()
    site.gateway.stop()


def without_authentication_any_certificate_works(scratch: pathlib.Path) -> None:
    site = TlsSite(scratch, closed=False)
    w, number = Certified(site).register(), site.submit()
    w.token = w.ask("token")["access_token"]
    w.settle(w.ask("poll"))
    site.until(number, state="done")
    site.gateway.stop()


def the_commands_of_the_manual_work(scratch: pathlib.Path) -> None:
    site = TlsSite(scratch)
    site.ask("principal", "rm", "fleet", "--yes")
    site.gateway.stop()
    for name in "server.pem", "server.key", "ca.pem":
        shutil.copy(CERTS / name, scratch)
    [commands] = re.findall(r"(?s)```sh\n(hillock principal add fleet.*?)```", (ROOT / "docs/guides/rxon.md").read_text())
    environ = os.environ | {"PATH": f"{BUILD}:{os.environ['PATH']}", "HILLOCK_URL": site.broker.url, "HILLOCK_TOKEN": site.token}
    shell = Process(["sh", "-ec", commands.replace(":4336", ":0")], cwd=scratch, env=environ)
    site.tls_port = int(shell.wait_for(LISTENS).group(1))
    Certified(site).register()


def the_real_client_works_with_a_certificate(scratch: pathlib.Path) -> None:
    site = TlsSite(scratch)
    run_the_real_client(site, f"https://127.0.0.1:{site.tls_port}", "your-secret-worker-token",
                        *(CERTS / name for name in ("ca.pem", "client-dns.pem", "client-dns.key")))


main([a_certificate_is_enough_whatever_the_placeholder, work_outlives_a_new_access_token_and_a_new_gateway,
      a_certificate_gives_no_more_than_its_principal_has, a_gateway_that_cannot_look_a_certificate_up_says_so,
      a_valid_token_keeps_its_principal_beside_a_certificate, a_placeholder_is_one_failed_login,
      the_session_of_a_certificate_depends_on_a_secret,
      without_authentication_any_certificate_works, the_commands_of_the_manual_work, the_real_client_works_with_a_certificate])
