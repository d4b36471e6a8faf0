"""The TLS context that the HILLOCK_TLS_* variables describe. It is rebuilt when one of their files is renewed."""

from __future__ import annotations

import contextlib
import os
import ssl

from ..errors import InvalidInput, error_of

# Where distributions keep their CAs; the same list as in wire/base/system_ca.c.
BUNDLES = ("/etc/ssl/certs/ca-certificates.crt", "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", "/etc/pki/tls/certs/ca-bundle.crt",
           "/etc/ssl/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem", "/var/lib/ca-certificates/ca-bundle.pem", "/etc/pki/tls/cert.pem",
           "/etc/ssl/cert.pem")
VARIABLES = [f"HILLOCK_TLS_{name}" for name in ("CA", "CERT", "KEY", "CRL", "SERVER_NAME", "OCSP_REQUIRED")]


def system_bundle() -> str | None:
    return os.environ.get("SSL_CERT_FILE") or next((path for path in BUNDLES if os.path.isfile(path) and os.path.getsize(path)), None)


def stamp_of(path: str | None) -> tuple[int, ...]:
    with contextlib.suppress(OSError):
        if path:
            found = os.stat(path)
            return found.st_dev, found.st_ino, found.st_size, found.st_mtime_ns, found.st_ctime_ns
    return ()


class FromEnvironment:
    """Reads the variables once. Raises InvalidInput if their files cannot be used."""

    def __init__(self) -> None:
        if os.environ.get("HILLOCK_TLS_OCSP_REQUIRED"):
            raise error_of("Unsupported", "HILLOCK_TLS_OCSP_REQUIRED is set, but Python's ssl module cannot check OCSP responses")
        names = (os.environ.get(f"HILLOCK_TLS_{name}") for name in ("CA", "CERT", "KEY", "CRL"))
        self.files = [name if not name or os.path.isabs(name) else os.path.join(os.getcwd(), name) for name in names]
        self.stamps = self.look()
        self.last = self.load()

    def look(self) -> list[tuple[int, ...]]:
        return [stamp_of(path) for path in (*self.files, None if self.files[0] else system_bundle())]

    def load(self) -> ssl.SSLContext:
        ca, cert, key, crl = self.files
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        context.hostname_checks_common_name = False
        if not ca:
            context.load_default_certs()
            # A Python from conda, pyenv or a bundler looks where the system that built it kept its CAs.
            bundle = system_bundle()
            ca = None if stamp_of(bundle) == stamp_of(ssl.get_default_verify_paths().cafile) else bundle
        try:
            if ca:
                context.load_verify_locations(ca)
            if cert:
                context.load_cert_chain(cert, key or None)
            if crl:
                context.load_verify_locations(crl)
                context.verify_flags |= ssl.VERIFY_CRL_CHECK_LEAF
        except OSError as error:
            raise InvalidInput(f"cannot load the HILLOCK_TLS_* files {[name for name in (ca, cert, key, crl) if name]}: {error}") from None
        return context

    def context(self) -> ssl.SSLContext:
        """For a new connection. While the renewed files are incomplete or do not match, it is the previous context."""
        stamps = self.look()
        if stamps != self.stamps:
            with contextlib.suppress(InvalidInput):
                self.last, self.stamps = self.load(), stamps
        return self.last
