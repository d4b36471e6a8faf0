"""The console in a real browser, with a broker and a gateway of its own."""

import pathlib
import re
import signal
from typing import Any, Callable

from broker import Broker, equal
from browser import Browser
from gateway import Gateway

PAGES = ["", "queues", "tasks", "groups", "dead", "workers", "directory", "schedules", "try", "access", "cluster"]
MARKUP = "<b>&lt;#?"
ORDER = {"type": "object", "required": ["item"], "$defs": {"Place": {"properties": {"city": {"type": "string"}}}}, "properties": {
    "item": {"type": "string", "description": "As in the catalogue."}, "count": {"type": "integer", "minimum": 1},
    "gift": {"type": "boolean"}, "to": {"anyOf": [{"$ref": "#/$defs/Place"}, {"type": "null"}]}}}


class Console(Browser):
    def __init__(self, scratch: pathlib.Path, new_gateway: type[Gateway] = Gateway, **settings: str) -> None:
        super().__init__(scratch)
        self.scratch, self.new_gateway, self.settings = scratch, new_gateway, settings
        self.broker = Broker(scratch / "data", heartbeat="30s", **settings)
        self.gateway = new_gateway(self.broker.url)

    def go(self, place: str) -> None:
        self.open(f"{self.gateway.url}/#/{place}")

    def restart(self, meanwhile: Callable[[pathlib.Path], None]) -> None:
        self.send("/url", url="about:blank")
        self.gateway.stop()
        self.broker.end(signal.SIGTERM)
        meanwhile(self.broker.data)
        self.broker = Broker(self.broker.data, heartbeat="30s", **self.settings)
        self.gateway = self.new_gateway(self.broker.url)

    def submit(self, kind: str, *options: object) -> int:
        return self.broker.ask("submit", kind, *options)["id"]

    def task(self, number: object) -> Any:
        return self.broker.ask("task", "show", number)

    def answer(self, opener: str, verb: str = "", **fields: str) -> None:
        """Opens a dialog, fills it in and confirms."""
        self.press(opener + "…")
        self.fill(**fields)
        self.press(verb or opener)
        self.until("!document.querySelector('dialog :is(.primary, .danger)')")

    def check(self, *marked: str) -> None:
        """What every page must keep to. `marked`: the places that show MARKUP."""
        what = self.value("document.title")
        for where in marked:
            self.sees(MARKUP, where)
        equal(self.texts("b"), [], f"elements made of a user's text on {what}")
        equal(re.findall(r"undefined|NaN|\[object", self.texts("#app")[0]), [], f"fields that are missing on {what}")
        self.theme("dark")
        self.check_accessible(f"{what}, dark", "color-contrast", "link-in-text-block")  # the themes differ in nothing else
        self.theme("light")
        self.check_accessible(what)
        self.resize(360, 800)
        assert self.value("document.documentElement.scrollWidth <= innerWidth"), f"{what} is wider than a phone"
        self.resize(1280, 800)

    def refused(self, status: int, text: str) -> None:
        self.sees(text, "[role=alert]")
        equal([f"status of {status}" in line or line for line in self.log()], [True], "the browser's note of a refusal")
