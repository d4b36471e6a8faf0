"""Chromium, driven by WebDriver over plain HTTP. It reaches 127.0.0.1 and nothing else."""

import base64
import http.client
import json
import os
import pathlib
import shutil
import socket
import subprocess
import tarfile
import tempfile
from typing import Any

from broker import WAIT_S, Process, Skip, equal

AXE = "4.10.3"
CHROMIUM = shutil.which("chromium-headless-shell") or shutil.which("chromium")  # the first takes less CPU
TAB, ENTER, ESCAPE = "\t", "\r", "\x1b"
FLAGS = ["--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update",
         "--disable-sync", "--disable-extensions", "--disable-dev-shm-usage", "--no-proxy-server", "--disable-features=MediaRouter",
         "--disable-smooth-scrolling"]


def axe_source() -> str:
    cache = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache") / "hillock"
    package = cache / f"axe-core-{AXE}.tgz"
    if not package.exists():
        cache.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=cache) as folder:
            subprocess.run(["npm", "pack", "--loglevel=error", f"axe-core@{AXE}"], cwd=folder, check=True, timeout=4 * WAIT_S)
            pathlib.Path(folder, package.name).rename(package)
    with tarfile.open(package) as files:
        return files.extractfile("package/axe.min.js").read().decode()


class Browser(Process):
    def __init__(self, scratch: pathlib.Path, names: tuple[str, ...] = ()) -> None:
        """names: host names that lead to 127.0.0.1."""
        rules = "--host-resolver-rules=" + "".join(f"MAP {name} 127.0.0.1, " for name in names) + "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"
        if os.environ.get("HILLOCK_SANITIZE"):
            raise Skip("sanitizers do not see into the browser")
        if not (CHROMIUM and shutil.which("chromedriver")):
            raise Skip("no chromium or chromedriver: tools/setup.sh full brings them")
        with socket.socket() as reserved:  # left to itself it may choose a port that is free in IPv6 alone
            reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            reserved.bind(("127.0.0.1", 0))
            self.port = reserved.getsockname()[1]
            super().__init__(["sh", "-c", f"exec chromedriver --port={self.port} >&2"],
                             env=os.environ | {"TMPDIR": str(scratch), "HOME": str(scratch)})
            self.wait_for("started successfully")
        self.session = "/session"
        self.session += "/" + self.send("", capabilities={"alwaysMatch": {
            "browserName": "chrome-headless-shell" if CHROMIUM.endswith("shell") else "chrome",
            "goog:chromeOptions": {"binary": CHROMIUM, "args": FLAGS + [rules] + ["--no-sandbox"] * (os.geteuid() == 0)},
            "acceptInsecureCerts": True, "goog:loggingPrefs": {"browser": "ALL"}, "timeouts": {"script": 3000 * WAIT_S}}})["sessionId"]
        self.resize(1280, 800)

    def send(self, path: str, method: str = "POST", **body: Any) -> Any:
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=4 * WAIT_S)
        connection.request(method, self.session + path, json.dumps(body))
        answer = connection.getresponse()
        value = json.load(answer)["value"]
        connection.close()
        assert answer.status == 200, f"{path}: {value['message']}"
        return value

    def devtools(self, command: str, **params: Any) -> Any:
        return self.send("/goog/cdp/execute", cmd=command, params=params)

    def value(self, expression: str, *args: Any) -> Any:
        return self.send("/execute/sync", script=f"const [a, b] = arguments; return {expression}", args=args)

    def until(self, expression: str, *args: Any) -> Any:
        value = self.value(f"""(async () => {{
            for (const end = Date.now() + {1000 * WAIT_S}; Date.now() < end && !({expression});)
                await new Promise(go => setTimeout(go, 50));
            return {expression}; }})()""", *args)
        assert value, f"never came: {expression} {args}\n{self.value('document.body.innerText')[:3000]}\n{self.log()}"
        return value

    def open(self, url: str) -> None:
        self.send("/url", url=url)
        self.until("(await new Promise(requestAnimationFrame), document.querySelector('main:not([aria-busy])'))")

    def sees(self, text: str, where: str = "body") -> None:
        self.until("[...document.querySelectorAll(b)].some(one => one.textContent.includes(a))", text, where)

    def texts(self, selector: str) -> list[str]:
        return self.value("[...document.querySelectorAll(a)].map(one => one.textContent)", selector)

    def focus(self, selector: str, text: str = "") -> None:
        """In the dialog, if one is open. What a field holds is selected."""
        self.until("""[...(document.querySelector('dialog') ?? document).querySelectorAll(a)].some(one =>
            (!b || one.textContent === b) && (one.focus(), one.select?.(), document.activeElement === one))""", selector, text)

    def click(self, text: str, selector: str = "a, button") -> None:
        self.focus(selector, text)
        self.send(f"/element/{self.value('document.activeElement').popitem()[1]}/click")

    def press(self, *texts: str) -> None:
        """By keyboard, which also hits what a live update has just moved."""
        for text in texts:
            self.focus("a, button", text)
            self.keys(ENTER)

    def fill(self, **fields: str) -> None:
        """A text may end with ENTER."""
        for name, text in fields.items():
            self.focus(f'[name="{name}"]')
            self.devtools("Input.insertText", text=text.removesuffix(ENTER))
            self.keys(ENTER * text.endswith(ENTER))

    def keys(self, keys: str) -> None:
        """To whatever has the focus."""
        for key in keys:
            name = {TAB: "Tab", ENTER: "Enter", ESCAPE: "Escape"}.get(key)
            self.devtools("Input.dispatchKeyEvent", type="keyDown", key=name or key, text=key.strip(TAB + ESCAPE),
                          windowsVirtualKeyCode=ord(key) if name else 0)

    def log(self) -> list[str]:
        """What is new in it."""
        return [line["message"] for line in self.send("/se/log", type="browser")]

    def resize(self, width: int, height: int) -> None:
        self.devtools("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)

    def theme(self, name: str) -> None:
        self.devtools("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": name}])

    def check_accessible(self, what: str, *only: str) -> None:
        if not self.value("Boolean(window.axe)"):
            self.devtools("Runtime.evaluate", expression=axe_source())
        options = {"resultTypes": ["violations"], "preload": False} | ({"runOnly": only} if only else {})
        equal(self.value("axe.run(a).then(all => all.violations.map(one => [one.id, one.nodes[0].html, one.nodes[0].failureSummary]))",
                         options), [], f"axe-core on {what}")

    def picture(self, path: pathlib.Path) -> None:
        width, height, whole = self.value("[innerWidth, innerHeight, document.documentElement.scrollHeight]")
        self.resize(width, min(whole, 4000))
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(base64.b64decode(self.devtools("Page.captureScreenshot")["data"]))
        self.resize(width, height)

    def __enter__(self) -> "Browser":
        return self

    def __exit__(self, *raised: object) -> None:
        self.send("", "DELETE")
