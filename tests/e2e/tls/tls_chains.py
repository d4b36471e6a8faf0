"""The certificates of long_tls_table.py: kinds of keys and of chains, as OpenSSL makes them."""

import dataclasses
import pathlib
import subprocess
import time

from broker import wait_until

KEYS = {
    "P-256": "EC ec_paramgen_curve:P-256", "P-384": "EC ec_paramgen_curve:P-384", "P-521": "EC ec_paramgen_curve:P-521",
    "RSA-2048": "RSA rsa_keygen_bits:2048", "RSA-4096": "RSA rsa_keygen_bits:4096", "RSA-PSS": "RSA-PSS rsa_keygen_bits:2048",
    "RSA-4608": "RSA rsa_keygen_bits:4608 rsa_keygen_primes:4",  # more primes are quicker to find
    "Ed25519": "ED25519", "Ed448": "ED448", "secp256k1": "EC ec_paramgen_curve:secp256k1",
}
CA = "basicConstraints = critical,CA:TRUE\nkeyUsage = critical,keyCertSign,cRLSign\n"
HERE = "DNS:localhost,IP:127.0.0.1"


@dataclasses.dataclass
class Cert:
    file: pathlib.Path
    key: pathlib.Path
    name: str


@dataclasses.dataclass
class Chain:
    """The files that both sides use. The certificate serves a server and a client."""
    pem: pathlib.Path
    key: pathlib.Path
    ca: pathlib.Path


class Factory:
    def __init__(self, folder: pathlib.Path):
        self.folder = folder
        self.count = 0

    def path(self, suffix: str) -> pathlib.Path:
        self.count += 1
        return self.folder / f"{self.count}.{suffix}"

    def openssl(self, *args: object) -> None:
        done = subprocess.run(["openssl", *map(str, args)], cwd=self.folder, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr

    def sign(self, name: str, key: pathlib.Path, issuer: Cert | None, extensions: str, *options: object) -> Cert:
        request, config, file = self.path("csr"), self.path("ext"), self.path("pem")
        config.write_text(extensions + "subjectKeyIdentifier = hash\n" + ("authorityKeyIdentifier = keyid\n" if issuer else ""))
        self.openssl("req", "-new", "-key", key, "-subj", f"/CN={name}", "-out", request)
        signer = ["-CA", issuer.file, "-CAkey", issuer.key] if issuer else ["-key", key]
        self.openssl("x509", "-req", "-in", request, *signer, "-extfile", config, "-days", 30, *options, "-out", file)
        return Cert(file, key, name)

    def key(self, kind: str) -> pathlib.Path:
        algorithm, *options = KEYS[kind].split()
        key = self.path("key")
        self.openssl("genpkey", "-algorithm", algorithm, *(word for option in options for word in ("-pkeyopt", option)), "-out", key)
        key.chmod(0o600)
        return key

    def ca(self, issuer: Cert | None = None, *options: object, key: str = "P-256", extensions: str = CA) -> Cert:
        return self.sign(f"CA {self.count}", self.key(key), issuer, extensions, *options)

    def leaf(self, issuer: Cert | None, *options: object, key: str = "P-256", names: str = HERE, more: str = "") -> Cert:
        extensions = f"keyUsage = critical,digitalSignature\nextendedKeyUsage = serverAuth,clientAuth\nsubjectAltName = {names}\n{more}"
        return self.sign("node", self.key(key), issuer, extensions, *options)

    def join(self, certs: list[Cert]) -> pathlib.Path:
        file = self.path("pem")
        file.write_text("".join(cert.file.read_text() for cert in certs))
        return file

    def chain(self, sent: list[Cert], *trusted: Cert) -> Chain:
        """The file of CAs has another one too, as a system's bundle has."""
        return Chain(self.join(sent), sent[0].key, self.join([self.ca(), *trusted]))

    def direct(self, root: Cert, *options: object, key: str = "P-256", names: str = HERE, more: str = "") -> Chain:
        return self.chain([self.leaf(root, *options, key=key, names=names, more=more)], root)

    def through(self, root: Cert, key: str = "P-256", extensions: str = CA, with_root: bool = False, names: str = HERE) -> Chain:
        middle = self.ca(root, key=key, extensions=extensions)
        return self.chain([self.leaf(middle, names=names), middle, *([root] if with_root else [])], root)

    def self_signed(self, *options: object, key: str = "P-256") -> Chain:
        own = self.leaf(None, *options, key=key)
        return self.chain([own], own)

    def cross_signed(self, trusts_old_root: bool) -> Chain:
        """As at AWS: the chain ends in the new root's key, certified by an old root with the serial number 0."""
        old, new = self.ca(None, "-set_serial", 0, key="RSA-2048"), self.ca()
        middle = self.ca(new)
        return self.chain([self.leaf(middle), middle, self.sign(new.name, new.key, old, CA)], old if trusts_old_root else new)

    def rolled_over(self) -> Chain:
        """The root certifies its next key under its own name. A root with such a key would be left out of the chain."""
        old = self.ca()
        new = self.sign(old.name, self.key("Ed25519"), old, CA)
        return self.chain([self.leaf(new), new], old)

    def twice(self, root: Cert) -> Chain:
        """The manual's way to keep OpenSSL from adding the root."""
        own = self.leaf(root, names="DNS:localhost")
        return self.chain([own, own], root)

    def two_intermediates(self, in_order: bool) -> Chain:
        root = self.ca()
        upper = self.ca(root)
        lower = self.ca(upper)
        return self.chain([self.leaf(lower), *([lower, upper] if in_order else [upper, lower])], root)

    def expired_ca(self) -> Cert:
        root = self.ca(None, "-days", 0)
        made = time.time()
        wait_until(lambda: time.time() > made + 2, "the end of the root's only second")
        return root

    def constrained_ca(self) -> Cert:
        return self.ca(extensions=CA + "nameConstraints = critical,permitted;DNS:localhost,permitted;IP:127.0.0.0/255.0.0.0\n")
