"""The Python package with the programs that its users run it under: gunicorn with gevent, IPython, type checkers and pip.

Usage: run.py long_py_runtime BUILD_DIR [TEST...]"""

import concurrent.futures
import importlib.util
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import threading
import urllib.request

from broker import WAIT_S, Broker, Process, Skip, contains, equal, main, skip_part
from package import ROOT, hillock, python_with

WEB = """
import asyncio, hillock
meet = hillock.find("shop", "meet")
hillock.find("shop", "started").submit()
def application(environ, start):
    body = f"{meet.submit().result(30)} {asyncio._get_running_loop()}".encode()
    start("200 OK", [])
    return [body]
"""
# A line that ends in "# wrong" must be an error, and no other line.
TYPED = """
from collections.abc import AsyncIterator, Iterator
from typing import Any
from hillock import App, Context, Remote, Task, find
app = App("shop")
@app.register
def double(x: int) -> int: return 2 * x
@app.register(concurrency=2)
async def later(x: int) -> str: return ""
@app.register
def first(ctx: Context, x: int) -> bytes: return b""
@app.register
def last(x: int, ctx: Context) -> bytes: return b""
@app.register
async def named(x: int, *, ctx: Context) -> bytes: return b""
@app.register
def loose(x: Any, y: int) -> bytes: return b""
@app.register
def count(n: int) -> Iterator[str]: yield ""
@app.register
async def acount(n: int) -> AsyncIterator[str]: yield ""
class Till:
    @app.register
    def times(self, x: int) -> int: return x
    @app.register
    @classmethod
    def make(cls, x: int) -> int: return x
    @app.register
    @staticmethod
    def static(x: int) -> int: return x
async def use() -> None:
    remote: Remote[[int], int] = double
    task: Task[int] = remote.submit(1)
    unknown: Task = find("shop", "double").submit("anything")
    print(double(1) + task.result() + unknown.result() + await double.acall(x=1) + await (await double.asubmit(1)) + double.map([1])[0])
    print(first.call(x=1) + last.call(x=1) + last.call(1) + named.call(1), loose.call(1, 2))
    print((await later(1)).upper(), next(count.stream(1)).upper())
    print(Till().times(1) + Till().times.call(1) + Till.times(Till(), 1) + Till.make(1) + Till().make.call(1) + Till().static(1))
    double("a")  # wrong
    double(1).upper()  # wrong
    double.call("a")  # wrong
    double.submit(y=1)  # wrong
    double.options(priority=1).submit("a")  # wrong
    double.submit(1).result().upper()  # wrong
    double.map([1])[0].upper()  # wrong
    (await double.amap([1]))[0].upper()  # wrong
    (await double.acall(1)).upper()  # wrong
    await double.asubmit("a")  # wrong
    later.call(1).bit_length()  # wrong
    later.submit("a")  # wrong
    first.submit("a")  # wrong
    last.submit("a")  # wrong
    last.options(priority=1).call("a")  # wrong
    last.call(1).bit_length()  # wrong
    named.call(1).bit_length()  # wrong
    next(count.stream(1)).bit_length()  # wrong
    next(acount.submit(1).yields()).bit_length()  # wrong
    Till().times.call(1).upper()  # wrong
"""


def gunicorn_serves_requests_side_by_side_under_gevent(scratch: pathlib.Path) -> None:
    broker, everyone = Broker(scratch / "data"), threading.Barrier(8, timeout=WAIT_S)
    app = hillock.App("shop", broker.url)
    app.register(lambda: everyone.wait(), name="meet", concurrency=8)
    (scratch / "web.py").write_text(WEB)
    with app, concurrent.futures.ThreadPoolExecutor(8) as clients:
        for flags in ([], ["--preload"]):
            web = Process([python_with("gevent", "gunicorn"), "-m", "gunicorn", "-k", "gevent", "-b", "127.0.0.1:0", *flags, "web"],
                          cwd=scratch, env={**os.environ, "HILLOCK_URL": broker.url.replace("127.0.0.1", "localhost")})
            url = web.wait_for(r"http://127\.0\.0\.1:\d+")[0]
            answers = clients.map(lambda url: urllib.request.urlopen(url, timeout=WAIT_S).read().decode(), [url] * 8)
            equal(sorted(answers), [f"{n} None" for n in range(8)], f"answers with {flags}")
            equal((web.end(signal.SIGTERM), re.findall("Traceback|terminated due to", web.text)), (0, []), web.text)
    hillock.close()


def cells_of_ipython_define_functions_again(scratch: pathlib.Path) -> None:
    if not importlib.util.find_spec("IPython"):
        raise Skip("this Python has no IPython")
    cells = ["import asyncio, hillock, os; app = hillock.App('cell', 'mock://')", "@app.register\ndef f(): return 1",
             "serving = asyncio.ensure_future(app.serve()); print(await (await f.asubmit()))",
             "@app.register\nasync def f(): return 2", "print(await f.acall(), serving.done())",
             "serving.cancel(); _ = await asyncio.wait([serving])", "@app.register\ndef f(): os.kill(os.getpid(), 2); return 3",
             "task = await f.asubmit(); app.run(); print(task.result())"]
    source = f"import IPython\nshell = IPython.InteractiveShell.instance()\nfor cell in {cells!r}: shell.run_cell(cell).raise_error()"
    out = subprocess.check_output([sys.executable, "-c", source], env={**os.environ, "IPYTHONDIR": str(scratch)}, text=True, timeout=120)
    equal(out.splitlines(), ["1", "2 False", "3"], "what the cells print")


def type_checkers_see_call_sites_in_an_editable_install(scratch: pathlib.Path) -> None:
    if not importlib.util.find_spec("pip") or not shutil.which("mypy"):
        raise Skip("it needs pip and mypy")
    env, python = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}, scratch / "venv/bin/python"
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", scratch / "venv"], check=True)
    subprocess.run([sys.executable, "-m", "pip", "install", "--quiet", "--no-index", "--ignore-installed", "--prefix", scratch / "venv",
                    "-e", ROOT / "clientlib/python"], env=env, check=True)
    (scratch / "use.py").write_text(TYPED)
    contains(subprocess.check_output([python, "-c", "import use, hillock; print(hillock.Remote[[int], str], hillock.__file__)"],
                                     cwd=scratch, env=env, text=True), str(ROOT / "clientlib/python/hillock"))
    wrong = {number for number, line in enumerate(TYPED.split("\n"), 1) if line.endswith("# wrong")}
    for checker, flag in (("mypy", "--python-executable"), ("pyright", "--pythonpath")):
        if shutil.which(checker):
            out = subprocess.run([checker, flag, python, "use.py"], cwd=scratch, env=env, stdout=subprocess.PIPE, text=True).stdout
            equal({int(line) for line in re.findall(r"use\.py:(\d+)[:\d -]*error", out)} ^ wrong, set(), out)
        else:
            skip_part(f"call_sites_in_{checker}", "it is not installed")


main([gunicorn_serves_requests_side_by_side_under_gevent, cells_of_ipython_define_functions_again,
      type_checkers_see_call_sites_in_an_editable_install])
