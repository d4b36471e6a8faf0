"""The table of TLS clients, groups, key types and chains. Each cell works, or is refused with its cause. The test prints the table.

Usage: run.py long_tls_table BUILD_DIR [TEST...]. tests/fresh/tls.sh runs it on a new Debian 13."""

import contextlib
import dataclasses
import http.client
import pathlib
import re
import select
import socket
import ssl
import sys
import threading
from collections.abc import Callable, Iterator

from broker import BUILD, HILLOCK, HILLOCKD, FAST, WAIT_S, Broker, Process, Skip, contains, equal, main, skip_part, wait_until
from tls_chains import CA, HERE, Chain, Factory
from tls_clients import PATH, Clients, curl, openssl_groups, run

WORKS = "works"
PACKAGE = pathlib.Path(__file__).resolve().parents[3] / "clientlib/python"
SYSTEM_ROOTS = pathlib.Path("/etc/ssl/certs/ca-certificates.crt")
NO_GROUP = "no key exchange group in common"

# A client sends a key share for its first group. For P-521, the server must ask for a second hello.
GROUPS = {"": WORKS, "X25519": WORKS, "P-256": WORKS, "P-384": WORKS, "P-384:P-256": WORKS, "P-521:X25519": WORKS, "P-521:P-384": WORKS,
          "P-521": NO_GROUP}


@dataclasses.dataclass
class Row:
    """What is expected in each column: WORKS, or a part of the refusal.

    serves   the gateway shows the chain to curl
    accepts  curl shows it to the broker. OpenSSL adds the root to a certificate that comes without a chain.
    dials    a server with OpenSSL shows it to the command
    own      the command and the broker show it to each other, as the nodes of a cluster do"""
    make: Callable[[Factory], Chain]
    serves: str = WORKS
    accepts: str = WORKS
    dials: str = WORKS
    own: str = WORKS
    newer: dict[str, str] = dataclasses.field(default_factory=dict)  # what differs with Debian 13's wolfSSL


def refused_by_wolfssl(make: Callable[[Factory], Chain], cause: str, serves: str = WORKS) -> Row:
    return Row(make, serves, cause, cause, cause)


def everywhere(cause: str) -> dict[str, str]:
    return dict.fromkeys(("serves", "accepts", "dials", "own"), cause)


def leaf_with(key: str) -> Row:
    return Row(lambda f: f.direct(f.ca(), key=key))


LARGE_KEY = "has an RSA key of over 4096 bits"
SERIAL = "has the serial number 0, which this wolfSSL refuses"
SENT_SERIAL = "has the serial number 0, which this wolfSSL accepts only in the file of trusted CAs"
SENT_EDWARDS = "has an Ed25519 or Ed448 key, which this wolfSSL accepts only in the file of trusted CAs"
PSS = "has an RSA-PSS key"
ED448 = "has an Ed448 key, which is not supported"
SENT_CONSTRAINTS = "leave it out of the chain, and add it to the trusted CAs only if you trust it for every name"
CONSTRAINTS = "its certificate fails the name constraints of its CA"
# The row "name constraints, certificate twice" follows this advice.
BOTH_CONSTRAINTS = "issue it with permitted DNS names only and send it without that CA (with OpenSSL, put it into its file twice)"
CRITICAL = "has a critical extension that wolfSSL does not know"
UNKNOWN_EXTENSION = "1.3.6.1.4.1.32473.1 = critical,ASN1:NULL\n"
MANY_NAMES = HERE + "".join(f",DNS:node-{number}.of-many.localhost" for number in range(100))  # over 2 KB

KEY_ROWS = {
    **{key: leaf_with(key) for key in ("P-256", "P-384", "P-521", "RSA-2048", "RSA-4096", "Ed25519")},
    "RSA-PSS": Row(lambda f: f.direct(f.ca(), key="RSA-PSS"), serves=PSS, accepts=PSS, dials=PSS),
    "Ed448": Row(lambda f: f.direct(f.ca(), key="Ed448"), ED448, accepts="it sent no certificate", dials="the type of its key", own=ED448,
                 newer={"accepts": WORKS, "dials": WORKS}),
    "RSA-4608": refused_by_wolfssl(lambda f: f.direct(f.ca(), key="RSA-4608"), LARGE_KEY, serves=LARGE_KEY),
    "self-signed Ed25519": Row(lambda f: f.self_signed(key="Ed25519")),
    "P-384 root": Row(lambda f: f.direct(f.ca(key="P-384"), "-sha384")),
    "RSA root that signs with PSS": Row(lambda f: f.direct(f.ca(key="RSA-2048"), "-sigopt", "rsa_padding_mode:pss")),
    "RSA-4608 root": refused_by_wolfssl(lambda f: f.through(f.ca(key="RSA-4608")), "file of trusted CAs, but " + LARGE_KEY),
    "Ed25519 root": Row(lambda f: f.direct(f.ca(key="Ed25519"), key="Ed25519"), newer={"accepts": SENT_EDWARDS}),
    "Ed25519 root in the chain": Row(lambda f: f.through(f.ca(key="Ed25519"), with_root=True),
                                     newer={"accepts": SENT_EDWARDS, "dials": SENT_EDWARDS}),
    "Ed25519 intermediate": Row(lambda f: f.through(f.ca(), key="Ed25519"), newer={**everywhere(SENT_EDWARDS), "serves": WORKS}),
}
CHAIN_ROWS = {
    "self-signed": Row(lambda f: f.self_signed()),
    "root in the chain": Row(lambda f: f.through(f.ca(), with_root=True)),
    "two intermediates": Row(lambda f: f.two_intermediates(in_order=True)),
    "intermediates out of order": refused_by_wolfssl(lambda f: f.two_intermediates(in_order=False), "its chain is out of order"),
    "root with serial 0": Row(lambda f: f.through(f.ca(None, "-set_serial", 0))),
    "root with serial 0 in the chain": Row(lambda f: f.through(f.ca(None, "-set_serial", 0), with_root=True),
                                           newer={"accepts": SENT_SERIAL, "dials": SENT_SERIAL}),
    "cross-signed, old root trusted": Row(lambda f: f.cross_signed(trusts_old_root=True)),
    "cross-signed, new root trusted": Row(lambda f: f.cross_signed(trusts_old_root=False)),
    "key rollover": Row(lambda f: f.rolled_over(), newer={**everywhere(SENT_EDWARDS), "serves": WORKS}),
    "certificate with serial 0": Row(lambda f: f.direct(f.ca(), "-set_serial", 0), newer=everywhere(SERIAL)),
    "name constraints, DNS name": Row(lambda f: f.direct(f.constrained_ca(), names="DNS:localhost"), accepts=SENT_CONSTRAINTS),
    "name constraints, certificate twice": Row(lambda f: f.twice(f.constrained_ca())),
    "name constraints, IP address": Row(lambda f: f.direct(f.constrained_ca()), WORKS, BOTH_CONSTRAINTS, CONSTRAINTS, CONSTRAINTS),
    "name constraints, URI": Row(lambda f: f.direct(f.constrained_ca(), names="DNS:localhost,URI:spiffe://example.com/a"),
                                 WORKS, BOTH_CONSTRAINTS, CONSTRAINTS, CONSTRAINTS),
    "name constraints, intermediate": refused_by_wolfssl(lambda f: f.through(f.constrained_ca(), names="DNS:localhost"), SENT_CONSTRAINTS),
    "unknown critical extension": refused_by_wolfssl(lambda f: f.direct(f.ca(), more=UNKNOWN_EXTENSION), CRITICAL, serves=CRITICAL),
    "intermediate without keyUsage": refused_by_wolfssl(lambda f: f.through(f.ca(), extensions=CA.splitlines(True)[0]),
                                                        "lacks the extension keyUsage"),
    "large, faulty intermediate": refused_by_wolfssl(lambda f: f.through(f.ca(), extensions=CA + UNKNOWN_EXTENSION, names=MANY_NAMES),
                                                     "a CA certificate in its chain " + CRITICAL, serves=CRITICAL),
    "large, no keyUsage above": refused_by_wolfssl(lambda f: f.through(f.ca(), extensions=CA.splitlines(True)[0], names=MANY_NAMES),
                                                   "a CA certificate in its chain lacks the extension keyUsage"),
    "large, name constraints": Row(lambda f: f.direct(f.constrained_ca(), names=MANY_NAMES),
                                   WORKS, BOTH_CONSTRAINTS, CONSTRAINTS, CONSTRAINTS),
    # RFC 5280 leaves the dates of a trusted root to the library. OpenSSL checks them, and wolfSSL does not.
    "expired root": Row(lambda f: f.through(f.expired_ca()), serves="it reports that our certificate has expired"),
}


def need_tls() -> None:
    if re.search(r"^HILLOCK_(CLIENT_)?TLS:BOOL=OFF", (BUILD / "CMakeCache.txt").read_text(), re.M):
        raise Skip("a build without TLS")


class Table:
    """Prints each row, and fails at the end, so that one run shows every wrong cell."""

    def __init__(self) -> None:
        self.wrong: list[str] = []

    def add(self, row: str, cells: dict[str, tuple[str, str]]) -> None:
        """cells: for each column, what happened and what was expected."""
        shown = []
        for column, (got, want) in cells.items():
            is_right = got == WORKS if want == WORKS else want in got
            shown.append(f"{column}: {'WRONG' if not is_right else 'works' if want == WORKS else 'refused'}")
            if not is_right:
                self.wrong.append(f"{row}, {column}: got {got[-400:]!r}, want {want!r}")
        print(f"        {row:36} {'  '.join(shown)}", flush=True)

    def check(self) -> None:
        assert not self.wrong, "\n".join(["", *self.wrong])


class Site:
    """A broker without TLS, for gateways and proxies to forward to."""

    def __init__(self, scratch: pathlib.Path):
        need_tls()
        self.scratch = scratch
        self.factory = Factory(scratch)
        self.plain = self.factory.direct(self.factory.ca())
        self.broker = Broker(scratch / "data", tls_cert=f'"{self.plain.pem}"', tls_key=f'"{self.plain.key}"',
                             flags=["--listen", "tls://127.0.0.1:0", "--listen", "https://127.0.0.1:0"])
        self.tls_port = int(self.broker.wait_for(r"listening on tls://127\.0\.0\.1:(\d+)").group(1))
        self.version = int(self.broker.run("stats", "tls_library_version").split()[-1])

    @contextlib.contextmanager
    def server(self, scheme: str, *command: object) -> Iterator[tuple[Process, int]]:
        """The port is 0 if the server has refused to start."""
        process = Process([*command, "--listen", f"{scheme}://127.0.0.1:0"])
        try:
            started = process.wait_for(rf"(?:listens|listening) on {scheme}://127\.0\.0\.1:(\d+)\n|(?:certificate|private key)s?: .*\n")
            yield process, int(started.group(1) or 0)
        finally:
            process.kill_group()

    def gateway(self, own: Chain) -> contextlib.AbstractContextManager[tuple[Process, int]]:
        return self.server("https", HILLOCK, "gateway", "--server", self.broker.url, "--https-cert", own.pem, "--https-key", own.key)

    def strict_broker(self, scheme: str, own: Chain, ca: pathlib.Path) -> contextlib.AbstractContextManager[tuple[Process, int]]:
        """It requires a client certificate."""
        config = self.factory.path("conf")
        settings = {**FAST, "tls_cert": f'"{own.pem}"', "tls_key": f'"{own.key}"', "tls_ca": f'"{ca}"', "tls_verify": "required"}
        config.write_text("".join(f"{key} = {value}\n" for key, value in settings.items()))
        return self.server(scheme, HILLOCKD, "--data", self.factory.path("data"), "--config", config, "--listen", "tcp://127.0.0.1:0")

    def serves(self, chain: Chain) -> str:
        with self.gateway(chain) as (gateway, port):
            if not port:
                return gateway.text
            done = curl(f"https://localhost:{port}/healthz", "--fail", "--cacert", chain.ca)
            return WORKS if done.returncode == 0 else gateway.wait_for(r"TLS with \S+ failed: (.*)\n").group(1)

    def accepts(self, chain: Chain) -> str:
        cas = self.scratch / "both.pem"
        cas.write_text(chain.ca.read_text() + self.plain.ca.read_text())
        with self.strict_broker("https", self.plain, chain.ca) as (broker, port):
            done = curl(f"https://localhost:{port}/healthz", "--fail", "--cacert", cas, "--cert", chain.pem, "--key", chain.key)
            return WORKS if done.returncode == 0 else broker.wait_for(r"tls failed (.*)\n").group(1)

    def dials(self, chain: Chain, group: str = "") -> str:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(chain.pem, chain.key)
        if group:
            context.set_ecdh_curve(group)
        with socket.create_server(("127.0.0.1", 0)) as listener:
            listener.settimeout(WAIT_S)
            proxy = threading.Thread(target=self.forward, args=(listener, context), daemon=True)
            proxy.start()
            return command(listener.getsockname()[1], "--tls-ca", chain.ca)

    def forward(self, listener: socket.socket, context: ssl.SSLContext) -> None:
        """Terminates TLS for one connection."""
        with contextlib.suppress(OSError), context.wrap_socket(listener.accept()[0], server_side=True) as outer:
            with socket.create_connection(("127.0.0.1", self.broker.port)) as inner:
                outer.setblocking(False)
                while True:
                    source = select.select([outer, inner], [], [])[0][0]
                    with contextlib.suppress(ssl.SSLWantReadError):
                        if not (data := source.recv(1 << 16)):
                            return
                        (inner if source is outer else outer).sendall(data)

    def own(self, chain: Chain) -> str:
        with self.strict_broker("tls", chain, chain.ca) as (broker, port):
            return command(port, "--tls-ca", chain.ca, "--tls-cert", chain.pem, "--tls-key", chain.key) if port else broker.text


def command(port: int, *options: object) -> str:
    """The command's response has over 4 KB."""
    done = run(HILLOCK, "--server", f"tls://localhost:{port}", *options, "stats")
    return WORKS if done.returncode == 0 else done.stderr


def check_rows(scratch: pathlib.Path, rows: dict[str, Row]) -> None:
    site = Site(scratch)
    table = Table()
    print(f"        wolfSSL {site.version}")
    for name, row in rows.items():
        chain = row.make(site.factory)
        wanted = {column: getattr(row, column) for column in everywhere(WORKS)} | (row.newer if site.version > 5005004 else {})
        table.add(name, {column: (getattr(site, column)(chain), want) for column, want in wanted.items()})
    table.check()


def each_key_type_works_or_is_refused_with_its_cause(scratch: pathlib.Path) -> None:
    check_rows(scratch, KEY_ROWS)


def a_curve_that_tls_13_lacks_is_not_taken_for_a_wrong_key(scratch: pathlib.Path) -> None:
    site = Site(scratch)
    contains(site.serves(site.factory.self_signed(key="secp256k1")), "its kind of key is not supported")


def each_chain_works_or_is_refused_with_its_cause(scratch: pathlib.Path) -> None:
    check_rows(scratch, CHAIN_ROWS)


def each_client_gets_a_whole_document_with_each_group(scratch: pathlib.Path) -> None:
    site = Site(scratch)
    table = Table()
    with site.gateway(site.plain) as (gateway, port):
        clients = Clients(scratch, port, site.plain.ca)
        document = clients.curl([]).partition('"paths"')[2]  # what comes before depends on the header Host
        assert len(document) > 50000 and document.rstrip().endswith("}"), f"{PATH} is not whole: {document[-200:]}"

        def fetch(name: str, groups: str) -> str:
            if document in getattr(clients, name)(groups.split(":") if groups else []):
                return WORKS
            refusal = gateway.wait_for(r"TLS with \S+ failed: (.*)\n").group(1)
            gateway.text = ""
            return refusal

        for name in Clients.NAMES:
            if clients.is_installed(name):
                table.add(name, {groups or "default": (fetch(name, groups), want) for groups, want in GROUPS.items()})
            else:
                skip_part(name, "it is not installed")
    table.check()


def the_broker_and_the_command_work_with_each_group(scratch: pathlib.Path) -> None:
    site = Site(scratch)
    table = Table()
    events = """import asyncio, sys, hillock
async def main():
    async with hillock.Client(sys.argv[1]) as client:
        events = await client.subscribe("t.Large")
        await client.publish("t.Large", bytes(100000))
        print(len((await events.__anext__()).payload))
asyncio.run(main())"""

    def python(groups: str) -> str:
        env = {"PYTHONPATH": str(PACKAGE), "HILLOCK_TLS_CA": str(site.plain.ca), **openssl_groups(scratch, groups.split(":"))}
        done = run(sys.executable, "-B", "-c", events, f"tls://localhost:{site.tls_port}", env=env)
        return WORKS if done.stdout == "100000\n" else done.stderr

    table.add("Python library", {groups: (python(groups), WORKS) for groups in ("P-384", "P-521:X25519", "P-521:P-384")})
    # The command's key share is for X25519, so it sends a second hello to the next two.
    wanted = {"": WORKS, "prime256v1": WORKS, "secp384r1": WORKS, "secp521r1": "no TLS parameters in common"}
    table.add("command", {group or "default": (site.dials(site.plain, group), want) for group, want in wanted.items()})
    table.check()


def a_caller_without_tls_13_gets_the_alert_and_is_logged(scratch: pathlib.Path) -> None:
    site = Site(scratch)
    cause = re.escape("it does not speak TLS 1.3: enable it there (in nginx: proxy_ssl_protocols TLSv1.3)")
    context = ssl.create_default_context(cafile=site.plain.ca)
    context.maximum_version = ssl.TLSVersion.TLSv1_2

    def refusal(port: int) -> str:
        with contextlib.closing(http.client.HTTPSConnection("127.0.0.1", port, context=context, timeout=WAIT_S)) as connection:
            try:
                connection.connect()
            except ssl.SSLError as error:
                return str(error)
        return WORKS

    for port in site.tls_port, int(site.broker.wait_for(r"on https://127\.0\.0\.1:(\d+)").group(1)):
        site.broker.text = ""
        contains(refusal(port), "ALERT_PROTOCOL_VERSION")
        site.broker.wait_for(cause)

    with site.gateway(site.plain) as (gateway, port):
        clients = Clients(scratch, port, site.plain.ca)
        if clients.is_installed("nginx"):
            contains(clients.nginx([], version="TLSv1.2"), "502 Bad Gateway")
            gateway.wait_for(r"TLS with 127\.0\.0\.1:\d+ failed: " + cause)
        else:
            skip_part("nginx", "it is not installed")

        # A flood gets few lines, and a later line counts the rest.
        def is_counted() -> bool:
            contains(refusal(port), "ALERT_PROTOCOL_VERSION")
            with contextlib.suppress(AssertionError):
                return bool(gateway.wait_for(r"\(\d+ earlier failures were not logged\)", wait_s=0.01))
            return False
        wait_until(is_counted, "a line that counts the failures without a line")


def a_certificate_has_the_same_name_with_each_key(scratch: pathlib.Path) -> None:
    """The principal of a certificate is stored under its last URI, or else under its last DNS name."""
    need_tls()
    factory = Factory(scratch)
    root = factory.ca()
    own = factory.leaf(root)
    broker = Broker(scratch / "data", tls_cert=f'"{own.file}"', tls_key=f'"{own.key}"', tls_ca=f'"{root.file}"', tls_verify="required",
                    flags=["--listen", "tls://127.0.0.1:0"])
    url = "tls://localhost:" + broker.wait_for(r"listening on tls://127\.0\.0\.1:(\d+)").group(1)
    broker.run("principal", "add", "owner-of-b", "--admin", "--certificates", "hillock:b,b.example")
    for key in "P-256", "Ed25519":
        for names in "URI:hillock:a,URI:hillock:b,DNS:a.example", "DNS:a.example,DNS:b.example,email:a@example.com":
            cert = factory.leaf(root, key=key, names=names)
            done = run(HILLOCK, "--server", url, "--tls-ca", root.file, "--tls-cert", cert.file, "--tls-key", cert.key, "principal", "show")
            equal(done.returncode, 0, f"the exit code with {key} and {names}: {done.stderr}")
            contains(done.stdout, "owner-of-b")


def a_server_starts_with_only_a_large_root(scratch: pathlib.Path) -> None:
    site = Site(scratch)
    root = site.factory.ca(key="RSA-4608")
    client = site.factory.leaf(root)
    warning = "no certificate is trusted, because wolfSSL cannot use an RSA key of over 4096 bits"
    files = {"tls_cert": f'"{site.plain.pem}"', "tls_key": f'"{site.plain.key}"', "tls_ca": f'"{root.file}"'}
    for verify in "none", "optional":
        broker = Broker(scratch / verify, **files, tls_verify=verify, flags=["--listen", "tls://127.0.0.1:0"])
        port = int(broker.wait_for(r"listening on tls://127\.0\.0\.1:(\d+)").group(1))
        broker.wait_for("tls_ca: .*" + warning)
        equal(command(port, "--tls-ca", site.plain.ca), WORKS, "a client without a certificate")
        contains(run(HILLOCKD, "--check-config", "--data", broker.data, "--config", scratch / f"{verify}.conf").stderr, warning)

        broker.text = ""
        broker.run("node", "reload")
        broker.wait_for("tls_ca: .*" + warning)

    assert command(port, "--tls-ca", site.plain.ca, "--tls-cert", client.file, "--tls-key", client.key) != WORKS
    broker.wait_for("tls failed .*file of trusted CAs, but " + LARGE_KEY)

    # A cluster node also loads the file as a client does, even if its peers have no TLS.
    contains(site.dials(Chain(client.file, client.key, root.file)), "file of trusted CAs, but " + LARGE_KEY)

    with site.server("https", HILLOCK, "gateway", "--server", site.broker.url, "--https-cert", site.plain.pem,
                     "--https-key", site.plain.key, "--https-client-ca", root.file) as (gateway, port):
        assert port, gateway.text
        contains(gateway.text, warning)

    with site.strict_broker("tls", site.plain, root.file) as (strict, port):
        assert port, strict.text  # it may have other listeners
        contains(strict.text, warning)
        assert command(port, "--tls-ca", site.plain.ca) != WORKS


def every_public_root_can_be_trusted(scratch: pathlib.Path) -> None:
    """With a file of one root, the command either refuses the file, or goes on to find that the broker has another CA."""
    if not SYSTEM_ROOTS.exists():
        raise Skip("needs ca-certificates")
    site = Site(scratch)
    roots = re.findall(r"-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----\n", SYSTEM_ROOTS.read_text(), re.S)
    assert len(roots) > 100
    file = scratch / "root.pem"
    refused = []
    for root in roots:
        file.write_text(root)
        said = command(site.tls_port, "--tls-ca", file)
        if "unknown CA" not in said and run("openssl", "x509", "-in", file, "-checkend", 0).returncode == 0:
            refused.append(run("openssl", "x509", "-in", file, "-noout", "-subject").stdout + said)
    equal(refused, [], "roots that have not expired and are refused")


if __name__ == "__main__":
    main([each_client_gets_a_whole_document_with_each_group, the_broker_and_the_command_work_with_each_group,
          a_caller_without_tls_13_gets_the_alert_and_is_logged, each_key_type_works_or_is_refused_with_its_cause,
          a_curve_that_tls_13_lacks_is_not_taken_for_a_wrong_key, each_chain_works_or_is_refused_with_its_cause,
          a_certificate_has_the_same_name_with_each_key, a_server_starts_with_only_a_large_root,
          every_public_root_can_be_trusted])
