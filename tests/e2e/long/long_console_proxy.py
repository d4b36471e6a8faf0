"""The console's browser tests behind the manual's nginx: TLS, a sub-path, and two gateways that take turns.

Usage: run.py long_console_proxy BUILD_DIR [TEST...]"""

import pathlib
import re
import signal
from collections.abc import Callable

import long_console
from broker import equal, main
from browser import ENTER, Browser
from gateway import Gateway
from proxies import PREFIX, Proxy
from scenarios_gateway_guard import Realm

TRUST = "--trust-proxy", "127.0.0.1"


class Pair(Gateway):
    """Two gateways behind nginx. The test's own requests go to the first; `url` is the browser's."""

    scratch: pathlib.Path
    earlier: dict[int, tuple[Proxy, int]] = {}

    def __init__(self, server: str, port: int = 0) -> None:
        super().__init__(server, *TRUST, port=port)
        self.second = Gateway(server, *TRUST, port=self.earlier[port][1] if port else 0)
        if not port:
            # Without max_fails=0, nginx would avoid for 10 s the gateways that a test has restarted.
            proxy = Proxy("nginx", self.scratch, [self.port, self.second.port], lambda text: text.replace("6;\n", "6 max_fails=0;\n"))
            self.earlier[self.port] = proxy, self.second.port
        self.url = self.earlier[self.port][0].origin + PREFIX

    def stop(self) -> None:
        self.second.stop()
        super().stop()


def every_page_works_behind_nginx(scratch: pathlib.Path) -> None:
    Pair.scratch = scratch
    long_console.in_a_browser(scratch, Pair)


def without_websockets(text: str) -> str:
    """nginx's defaults: HTTP/1.0 to the gateway, and no Upgrade header."""
    return re.sub(r" *(proxy_http_version|proxy_set_header (Upgrade|Connection)) .*\n", "", text).replace("6;\n", "6 max_fails=0;\n")


def the_console_polls_where_no_websocket_passes(scratch: pathlib.Path) -> None:
    realm = Realm(scratch)
    gateway = Gateway(realm.broker.url, *TRUST)
    proxy = Proxy("nginx", scratch, [gateway.port], without_websockets)
    secret = realm.ops("principal", "add", "cyd", "--vnets", "a,b", "--with-token", "-o", "json")["secret"]

    def create(queue: str) -> None:
        gateway.ask("POST", f"/v1/submit/{queue}?vnet=b", "", 202, token=secret)
    create("first")
    with Browser(scratch) as browser:
        browser.open(f"{proxy.origin}{PREFIX}/?vnet=b#/queues")
        browser.fill(token=secret + ENTER)
        browser.sees("first", "main")
        browser.sees("live", ".session")
        gateway.stop()
        browser.sees("The gateway does not answer", "body")
        gateway = Gateway(realm.broker.url, *TRUST, port=gateway.port)
        create("second")
        browser.sees("second", "main")
        browser.sees("live", ".session")
        realm.broker.process.send_signal(signal.SIGSTOP)
        browser.sees("offline", ".session")
        realm.broker.process.send_signal(signal.SIGCONT)
        browser.sees("live", ".session")
        create("third")
        browser.sees("third", "main")
        browser.open(f"{proxy.origin}{PREFIX}/?vnet=b#/tasks?contains=x")
        browser.sees("Searched 3 payloads.")
        browser.press("Log out")
        browser.sees("Log in", "h1")
    gateway.stop()


def debian_with_a_password(scratch: pathlib.Path) -> Callable[[str], str]:
    """Host without the port, Basic authentication, and a prefix that is stripped, also without its slash."""
    (scratch / "users").write_text("ann:{PLAIN}word\n")
    location = f"location /hillock {{ auth_basic x; auth_basic_user_file {scratch}/users; proxy_pass http://hillock/; }}"
    return lambda text: text.replace("$http_host", "$host").replace("location /hillock/ { proxy_pass http://hillock; }", location)


def two_consoles_on_one_host_keep_their_logins(scratch: pathlib.Path) -> None:
    realm = Realm(scratch)
    gateway = Gateway(realm.broker.url, *TRUST)
    ports = [Proxy("nginx", scratch, [gateway.port], debian_with_a_password(scratch)) for _ in range(2)]
    with Browser(scratch) as browser:
        consoles = {name: proxy.origin.replace("//", "//ann:word@") + PREFIX for name, proxy in zip(("ann", "bob"), ports)}
        for name, url in consoles.items():
            browser.open(url)
            browser.fill(token=realm.secrets[name] + ENTER)
            browser.sees(name, ".session")
        gateway.stop()
        gateway = Gateway(realm.broker.url, *TRUST, port=gateway.port)
        for name, url in consoles.items():
            browser.open(f"{url}/#/queues")
            browser.sees(name, ".session")
            browser.sees("live", ".session")
        browser.press("Log out")
        browser.sees("Log in", "h1")
        browser.open(consoles["ann"])
        equal(browser.texts(".session span")[-1], "ann", "the other console's login")
    gateway.stop()


if __name__ == "__main__":
    main([every_page_works_behind_nginx, the_console_polls_where_no_websocket_passes, two_consoles_on_one_host_keep_their_logins])
