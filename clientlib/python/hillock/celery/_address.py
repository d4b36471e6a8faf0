"""Translates Celery's URLs, TLS settings and names into Hillock's."""

# mypy: disable-error-code="import"

from __future__ import annotations

import functools
import hashlib
import json
import os
import re
import ssl
import weakref
from collections.abc import Mapping, Sequence
from typing import Any

from celery.exceptions import ImproperlyConfigured
from kombu.utils.compat import detect_environment
from kombu.utils.url import parse_url

from .._shared import Shared

TIMEOUT_S = 30
# The files that a context was loaded from. Another process can load them too, but cannot be given the context.
TLS_FILES: weakref.WeakKeyDictionary[ssl.SSLContext, tuple[str | None, ...]] = weakref.WeakKeyDictionary()


def digest(*parts: object) -> str:
    """A name of 32 characters for values of any length."""
    return hashlib.sha256(json.dumps(parts).encode()).hexdigest()[:32]


@functools.lru_cache(1024)
def safe_name(name: str, longest: int = 255) -> str:
    """The name itself if the broker accepts it. Otherwise a readable part of it, with a hash that keeps different names apart."""
    if len(name) <= longest and re.fullmatch(r"[\w-][\w.-]*", name, re.ASCII):
        return name
    return re.sub(r"[^\w-]", "_", name[:longest - 17], flags=re.ASCII) + "-" + digest(name)[:16]


@functools.lru_cache(16)
def context_of_files(ca: str | None, cert: str | None, key: str | None) -> ssl.SSLContext:
    try:
        context = ssl.create_default_context(cafile=ca)
        if cert:
            context.load_cert_chain(cert, key)
    except OSError as error:
        raise ImproperlyConfigured(f"cannot load the TLS files {[name for name in (ca, cert, key) if name]}: {error}") from None

    TLS_FILES[context] = ca, cert, key
    return context


def _tls_context(settings: object) -> ssl.SSLContext | None:
    """For broker_use_ssl, in the spelling of either RabbitMQ or Redis. None selects the HILLOCK_TLS_* variables."""
    if not isinstance(settings, Mapping):
        return settings if isinstance(settings, ssl.SSLContext) else None
    given = {name.removeprefix("ssl_"): value for name, value in settings.items()}
    files = [given.pop(name, None) for name in ("ca_certs", "certfile", "keyfile")]
    if given.pop("cert_reqs", ssl.CERT_REQUIRED) != ssl.CERT_REQUIRED:
        raise ImproperlyConfigured("Hillock always verifies the broker's certificate: remove cert_reqs, and set ca_certs")
    if given:
        raise ImproperlyConfigured(f"Hillock does not support the TLS option {min(given)}; use ca_certs, certfile and keyfile")
    return context_of_files(*files) if any(files) else None


def _default_url(tls: bool) -> str:
    """For a URL without a host. An empty result leaves the choice to the client."""
    if not tls:
        return ""

    url = os.environ.get("HILLOCK_URL", "")
    return url if all(node.strip().startswith("tls:") for node in url.split(",")) else "tls://localhost"


def _node(parts: Mapping[str, Any], tls: bool) -> str:
    host, port = parts["hostname"] or "", parts["port"]
    if "://" in host:  # what followed "hillock+"
        if "@" in host and not host.startswith("unix:"):
            raise ImproperlyConfigured("a hillock+ URL cannot contain a token; use hillock://:TOKEN@HOST or HILLOCK_TOKEN_FILE")
        if tls and not host.startswith("tls:"):
            raise ImproperlyConfigured(f"broker_use_ssl is set, but hillock+{host} does not select TLS")
        return host
    if not (host or port):
        return _default_url(tls)
    return f"{'tls' if tls else 'tcp'}://{f'[{host}]' if ':' in host else host or 'localhost'}" + (f":{port}" if port else "")


def split_url(url: str) -> dict[str, Any]:
    """The parts of one URL, under the names of kombu's connection parameters."""
    if not url.startswith(("hillock://", "hillocks://")):
        return {"hostname": url.removeprefix("hillock+"), "port": None}
    parts: dict[str, Any] = parse_url(url)
    if unknown := parts.keys() - {"transport", "hostname", "port", "userid", "password", "virtual_host", "ssl"}:
        raise ImproperlyConfigured(f"a Hillock URL has no option {min(unknown)}")
    return parts


def address(nodes: Sequence[Mapping[str, Any]], options: Mapping[str, Any]) -> Shared:
    """The URL and the options of a Client. The first node supplies the token, the namespace and the TLS settings.

    nodes: the results of `split_url`.
    options: Celery's transport options."""
    if detect_environment() == "eventlet":
        raise ImproperlyConfigured("Hillock does not support eventlet; use the gevent, threads or prefork pool")
    first = nodes[0]
    if first.get("userid") and not first.get("password"):
        raise ImproperlyConfigured("put the token in the place of the password: hillock://:TOKEN@HOST")
    tls = bool(first.get("ssl")) or any(node.get("transport") == "hillocks" for node in nodes)
    return Shared(",".join(_node(node, tls) for node in nodes), {
        "token": first.get("password") or "", "namespace": (first.get("virtual_host") or "").strip("/") or options.get("namespace", ""),
        "tls": _tls_context(first.get("ssl")), "timeout": options.get("timeout", TIMEOUT_S), "principal": options.get("principal", "")})
