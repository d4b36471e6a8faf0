"""What a user is told whose credentials cannot be read, are missing, or belong to nobody; and those that are good whatever saved them.

Usage: run.py scenarios_credentials BUILD_DIR [TEST...]. The certificates are those of tests/tls/make_certs.sh, in BUILD_DIR/tests/certs."""

import json
import os
import pathlib
import shutil
import subprocess
import tempfile
from typing import Any

from broker import BUILD, FAST, HILLOCK, HILLOCKD, Broker, Process, WAIT_S, contains, equal, main, wait_until

CERTS = (BUILD / "tests" / "certs").resolve()
CLEAN = {k: v for k, v in os.environ.items() if not k.startswith(("HILLOCK_TOKEN", "HILLOCK_TLS", "HILLOCK_CONTEXT"))}


PROGRAM = str(HILLOCK.resolve())


def hillock(url: str, *args: Any, command: str = "stats", status: int = 0, cwd: Any = None, **variables: str) -> str:
    """What it prints, or what it says of its failure."""
    done = subprocess.run([PROGRAM, "--server", url, *map(str, args), *command.split()], capture_output=True, text=True, timeout=WAIT_S,
                          stdin=subprocess.DEVNULL, check=False, cwd=cwd, env={**CLEAN, "HILLOCK_CONFIG": "/nonexistent", **variables})
    equal(done.returncode, status, f"{args} {variables}: {done.stderr}")
    return done.stdout if status == 0 else done.stderr


class Closed:
    """A broker that knows ops; `whole` is all that the command said when it made the principal."""

    def __init__(self, scratch: pathlib.Path) -> None:
        self.broker = Broker(scratch / "data", login_failures_max=100000)
        self.url = self.broker.url
        self.whole = hillock(self.url, command="principal add ops --admin --with-token -o json")
        self.secret = json.loads(self.whole)["secret"]
        self.token = scratch / "ops.token"

    def saved(self, content: bytes, **how: Any) -> str:
        self.token.write_bytes(content)
        return hillock(self.url, "--token-file", self.token, **how)


def a_token_is_found_in_whatever_saved_it(scratch: pathlib.Path) -> None:
    closed = Closed(scratch)
    secret = closed.secret
    for text in (secret, f"{secret}\n", f"{secret}\r\n", f"  {secret}\t \n\n", f"\ufeff{secret}\r\n", f'"{secret}"\n',
                 f"HILLOCK_TOKEN={secret}\n", closed.whole):
        closed.saved(text.encode())
        hillock(closed.url, HILLOCK_TOKEN=text)
    for encoding in ("utf-16", "utf-16-be"):
        closed.saved(f"\ufeff{secret}\r\n".encode(encoding))


def refused(closed: Closed, access: str) -> bool:
    try:
        closed.saved(access.encode())
        return False
    except AssertionError as failure:
        contains(str(failure), f"the access token of {closed.token} has expired")
        return True


def a_token_that_cannot_be_read_is_missing_or_is_nobodys_is_said_to_be_so(scratch: pathlib.Path) -> None:
    closed = Closed(scratch)
    absent = scratch / "absent.token"
    for how in ({"status": 5}, {"status": 5, "HILLOCK_TOKEN_FILE": str(absent)}):
        given = [] if len(how) == 2 else ["--token-file", absent]
        said = hillock(closed.url, *given, **how)
        contains(said, f"the token file {absent} cannot be read: No such file or directory (is the path right?)")
    contains(hillock(closed.url, "--token-file", scratch, status=5), "cannot be read: Is a directory")
    for nothing in (b"", b"\n", b"\xef\xbb\xbf\r\n"):
        contains(closed.saved(nothing, status=5), f"the token file {closed.token} is empty: put the token into it")
    contains(hillock(closed.url, status=5), "no token was given; pass a token file with --token-file")
    contains(hillock(closed.url, status=5, HILLOCK_TOKEN=""), "the token is empty: is HILLOCK_TOKEN set to nothing?")
    contains(closed.saved(b"let me in", status=5), f"{closed.token} does not hold a complete token")
    contains(closed.saved(closed.secret[:-1].encode(), status=5), f"{closed.token} does not hold a complete token")
    number = closed.secret.split("_")[1]
    unknown = closed.secret[:-4] + ("0000" if closed.secret[-4:] != "0000" else "1111")
    said = closed.saved(unknown.encode(), status=5)
    contains(said, f"the token {number} of {closed.token} is unknown, was revoked or has expired")
    equal(unknown in said, False, "a secret on the screen")
    contains(hillock(closed.url, status=5, HILLOCK_TOKEN=unknown), f"the token {number} of HILLOCK_TOKEN")
    closed.token.write_text(closed.secret)
    ops = ["--token-file", closed.token]
    revoked = json.loads(hillock(closed.url, *ops, command="token add ops -o json"))["secret"]
    hillock(closed.url, *ops, command=f"token rm {revoked.split('_')[1]}")
    access = json.loads(hillock(closed.url, *ops, command="token access --lifetime 1s -o json"))["secret"]
    contains(closed.saved(revoked.encode(), status=5), "is unknown, was revoked or has expired")
    wait_until(lambda: refused(closed, access), "the end of the access token")


def what_another_user_may_not_read_is_said_to_be_so(scratch: pathlib.Path) -> None:
    closed = Closed(scratch)
    closed.token.write_text(closed.secret)
    closed.token.chmod(0o600)
    other = {"user": 65534} if os.geteuid() == 0 else {}
    if not other:
        closed.token.chmod(0)
    with tempfile.TemporaryDirectory() as folder:  # who that is may look neither into the build nor where the token is
        os.chmod(folder, 0o755)
        command = [shutil.copy(HILLOCK, folder), "--server", closed.url, "--token-file", closed.token, "stats"]
        done = subprocess.run(command, capture_output=True, text=True, timeout=WAIT_S, stdin=subprocess.DEVNULL, check=False,
                              env={**CLEAN, "HILLOCK_CONFIG": "/none"}, **other)
    equal(done.returncode, 5, done.stderr)
    contains(done.stderr, "cannot be read: Permission denied (make it readable for the user that runs this program)")


def formats(folder: pathlib.Path) -> None:
    """The client's certificate and key as other programs write them."""
    for name in ("client.pem", "client.key", "issuer.crt", "ca.pem", "crl.pem"):
        shutil.copy(CERTS / name, folder)
    for command in ("x509 -in client.pem -outform DER -out cert.der", "pkey -in client.key -outform DER -out key.der",
                    "x509 -in ca.pem -outform DER -out ca.der", "pkey -in client.key -aes256 -passout pass:x -out locked.key",
                    "ec -in client.key -aes256 -passout pass:x -out older.key", "pkey -in client.key -pubout -out public.key"):
        subprocess.run(["openssl", *command.split()], cwd=folder, check=True, capture_output=True)
    (folder / "upside.pem").write_bytes((folder / "issuer.crt").read_bytes() + (folder / "client.pem").read_bytes())
    (folder / "crlf.pem").write_bytes((folder / "client.pem").read_bytes().replace(b"\n", b"\r\n"))
    (folder / "wide.pem").write_bytes((folder / "client.pem").read_text().encode("utf-16"))
    (folder / "empty").write_bytes(b"")
    (folder / "notes").write_bytes(b"call Ann\n")


CASES = [("absent.pem", "client.key", "--tls-cert absent.pem: No such file or directory"),
         ("client.pem", "absent.key", "--tls-key absent.key: No such file or directory"),
         ("empty", "client.key", "--tls-cert empty: it is empty"), ("client.pem", "empty", "--tls-key empty: it is empty"),
         ("notes", "client.key", "tls_cert notes: it contains no PEM certificate"),
         ("client.pem", "notes", "tls_key notes: it contains no PEM private key"),
         ("cert.der", "client.key", "tls_cert cert.der: it is DER, not PEM: \"openssl x509 -inform DER"),
         ("client.pem", "key.der", "tls_key key.der: it is DER, not PEM: \"openssl pkey -inform DER"),
         ("client.pem", "locked.key", "tls_key locked.key: it has a passphrase, which is not supported"),
         ("client.pem", "older.key", "tls_key older.key: it has a passphrase, which is not supported"),
         ("client.pem", "public.key", "tls_key public.key: it holds a public key, but the private key is needed"),
         ("client.key", "client.pem", "tls_cert client.key: it holds a private key: were two files mixed up?"),
         ("client.pem", "client.pem", "tls_key client.pem: it holds a certificate: were two files mixed up?"),
         ("wide.pem", "client.key", "tls_cert wide.pem: it was saved as UTF-16"),
         ("upside.pem", "client.key",
          "certificate: the certificate of the private key must come first in the file, before the CA certificates"),
         ("client.pem", "server.key", "private key: it does not match the certificate (tls_cert client.pem)")]


def a_certificate_or_key_that_is_no_good_is_refused_at_once_with_cause_and_fix(scratch: pathlib.Path) -> None:
    formats(scratch)
    shutil.copy(CERTS / "server.key", scratch)
    config = scratch / "tls.conf"
    settings = {**FAST, "tls_cert": f'"{CERTS}/server.pem"', "tls_key": f'"{CERTS}/server.key"', "tls_ca": f'"{CERTS}/ca.pem"',
                "tls_verify": "optional", "listen": '{"tls://127.0.0.1:0", "tcp://127.0.0.1:0"}', "login_failures_max": 100000}
    config.write_text("".join(f"{key} = {value}\n" for key, value in settings.items()))
    broker = Process([HILLOCKD, "--data", scratch / "data", "--config", config])
    url = "tls://localhost:" + broker.wait_for(r"ready: listening on tls://127\.0\.0\.1:(\d+)\n").group(1)
    plain = "tcp://127.0.0.1:" + broker.wait_for(r"ready: listening on tcp://127\.0\.0\.1:(\d+)\n").group(1)

    def show(cert: str, key: str, *more: str, ca: str = "ca.pem", status: int = 0) -> str:
        own = ["--tls-cert", cert, "--tls-key", key] if cert else []
        return hillock(url, "--tls-ca", ca, *own, *more, status=status, cwd=scratch)

    for good in ("client.pem", "crlf.pem"):
        show(good, "client.key")
    for cert, key, text in CASES:
        contains(show(cert, key, status=1), text)
    contains(show("", "", ca="ca.der", status=1), "tls_ca ca.der: it is DER, not PEM")
    contains(show("", "", "--tls-crl", "ca.pem", status=1), "tls_crl ca.pem: it holds a certificate")
    for cert, key, text in CASES:  # a broker does not start with them, and says the same
        config.write_text(f'tls_cert = "{scratch}/{cert}"\ntls_key = "{scratch}/{key}"\nlisten = {{"tls://127.0.0.1:0"}}\n')
        done = subprocess.run([HILLOCKD, "--data", scratch / "other", "--config", config], capture_output=True, text=True, timeout=WAIT_S,
                              check=False)
        equal(done.returncode in (1, 2), True, f"{cert}, {key}: {done.returncode} {done.stderr}")
        contains(done.stderr.replace('\\"', '"'), text.split(" (tls_cert")[0].split(": ", 1)[1])
    hillock(plain, command="principal add ops --admin")
    contains(show("client.pem", "client.key", status=5), "the certificate client.pem matches no principal, and no token was given")


if __name__ == "__main__":
    main([a_token_is_found_in_whatever_saved_it, a_token_that_cannot_be_read_is_missing_or_is_nobodys_is_said_to_be_so,
          what_another_user_may_not_read_is_said_to_be_so, a_certificate_or_key_that_is_no_good_is_refused_at_once_with_cause_and_fix])
