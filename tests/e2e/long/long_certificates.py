"""Node certificates that expire while the cluster runs.

Usage: run.py long_certificates BUILD_DIR [TEST...]"""

import json
import pathlib
import signal
import subprocess
import time

from broker import BUILD, Skip, contains, equal, main, wait_until
from cluster import HOST, Cluster

YEAR_S = 365 * 86400
CA_CONFIG = f"""[ca]
default_ca = own
[own]
database = index
new_certs_dir = .
rand_serial = yes
unique_subject = no
default_md = sha256
policy = any
[any]
commonName = supplied
[issuer]
basicConstraints = critical,CA:TRUE
keyUsage = keyCertSign
[node]
subjectAltName = IP:{HOST}
"""


class Certified(Cluster):
    """The links use TLS, and clients do not. A node's file holds its certificate and that of the intermediate CA."""

    def __init__(self, scratch: pathlib.Path):
        if not (BUILD / "tests/certs/done").exists():
            raise Skip("a build without TLS")
        super().__init__(scratch, scheme="tls")
        (scratch / "ca.cnf").write_text(CA_CONFIG)
        (scratch / "index").touch()
        for name in ("root", "middle", *self.names):
            self.openssl("req", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={name}",
                         "-keyout", f"{name}.key", "-out", f"{name}.csr")
        for name in self.names:
            self.issue(name)

    def url(self, name: str) -> str:
        return super().url(name).replace("tls://", "tcp://")

    def command(self, name: str, **settings: str) -> list[object]:
        files = {"tls_cert": f"{name}.pem", "tls_key": f"{name}.key", "tls_ca": f"{name}-ca.pem"}
        return super().command(name, **{key: f'"{self.scratch}/{file}"' for key, file in files.items()}, **settings)

    def openssl(self, *args: str) -> None:
        subprocess.run(["openssl", *args], cwd=self.scratch, capture_output=True, check=True)

    def sign(self, name: str, seconds: int, *signer: str) -> str:
        end = time.strftime("%y%m%d%H%M%SZ", time.gmtime(time.time() + seconds))
        self.openssl("ca", "-batch", "-notext", "-config", "ca.cnf", "-enddate", end, "-in", f"{name}.csr", "-out", f"{name}.crt",
                     "-extensions", "node" if name in self.names else "issuer", *signer)
        return (self.scratch / f"{name}.crt").read_text()

    def issue(self, name: str, root: int = YEAR_S, middle: int = YEAR_S, leaf: int = YEAR_S) -> None:
        """Writes the node's files. The numbers are the seconds for which each certificate is valid."""
        (self.scratch / f"{name}-ca.pem").write_text(self.sign("root", root, "-selfsign", "-keyfile", "root.key"))
        issuer = self.sign("middle", middle, "-cert", "root.crt", "-keyfile", "root.key")
        (self.scratch / f"{name}.pem").write_text(self.sign(name, leaf, "-cert", "middle.crt", "-keyfile", "middle.key") + issuer)

    def renew(self, name: str, **seconds: int) -> None:
        """On a busy machine a short-lived certificate can expire before the reload, which then fails."""
        def reloaded() -> bool:
            self.issue(name, **seconds)
            return self.call(["node", "reload"], at=name).returncode == 0
        wait_until(reloaded, f"{name} has its new certificate")

    def may_stop(self, at: str = "") -> str:
        return "".join(name for name, row in self.rows(at).items() if row["may_stop"])

    def doctor(self, check: str) -> str:
        return next(row["state"] for row in json.loads(self.call(["doctor", "-o", "json"]).stdout) if row["check"] == check)


def expired_certificates_are_reported_until_they_are_renewed(scratch: pathlib.Path) -> None:
    cluster = Certified(scratch).start()
    cluster.whole()
    equal((cluster.doctor("tls"), cluster.doctor("certificates")), ("ok", "ok"), "doctor")
    cluster.renew("c", leaf=5 * 86400)
    cluster.says("c", "warn cluster certificate")
    wait_until(lambda: cluster.doctor("certificates") == "warn" and cluster.may_stop() == "abc", "an expiry ahead is only a warning")

    cluster.renew("c", leaf=3)
    for at in "abc":
        wait_until(lambda: cluster.may_stop(at) == "ab", "c may not stop")
        contains(cluster.run("cluster", "show", at=at, status=3), "node c: the TLS certificate or its CA expired at")
    cluster.renew("a", root=3)
    cluster.renew("b", middle=3)
    for name in "abc":
        cluster.says(name, "error cluster certificate")
    wait_until(lambda: cluster.may_stop() == "", "no node may stop")
    equal((cluster.doctor("tls"), cluster.doctor("certificates")), ("fail", "fail"), "doctor")

    for name in "abc":
        cluster.renew(name)
    wait_until(lambda: cluster.call(["cluster", "show"]).returncode == 0, "a node may stop")
    equal((cluster.doctor("tls"), cluster.doctor("certificates")), ("ok", "ok"), "doctor")
    cluster.end("c", signal.SIGTERM)
    cluster.start("c").whole()


main([expired_certificates_are_reported_until_they_are_renewed])
