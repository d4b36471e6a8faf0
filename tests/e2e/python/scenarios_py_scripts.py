"""Python programs that are no plain modules: scripts whose classes others import, and programs that have no data files.

Usage: run.py scenarios_py_scripts BUILD_DIR [TEST...]"""

import os
import pathlib
import sys
import zipfile

from broker import Broker, Process, contains, equal, main
from package import ROOT
from pooled import with_broker

SHOP = """
import dataclasses, enum, multiprocessing, sys, hillock
with open("imports", "a") as file:
    file.write(__name__ + "\\n")
app = hillock.App("shop")

class Size(enum.Enum):
    BIG = 1

@dataclasses.dataclass
class Order:
    @dataclasses.dataclass
    class Line:
        size: Size
    lines: list[Line]

class Declined(Exception):
    pass

def new():
    return Order([Order.Line(Size.BIG)])

@app.register(max_attempts=1)
def echo(order, ctx: hillock.Context):
    assert order == new() == ctx.step.run("new", new), order
    return {"order": order, "size": Size.BIG}

@app.register(max_attempts=1, codec=hillock.PICKLE)
def pickled(order):
    assert order == new(), order
    return order

@app.register(max_attempts=1)
def decline():
    raise Declined

def produce():
    assert echo.submit(new()).result(30) == {"order": new(), "size": Size.BIG}
    assert pickled.submit(new()).result(30) == new()
    try:
        decline.call()
    except hillock.Internal as error:
        assert error.exception_class == __name__.replace("mp_", "") + ".Declined", error.exception_class
        print("done")

if __name__ == "__main__" and sys.argv[1] == "spawn":
    (child := multiprocessing.get_context("spawn").Process(target=produce)).start()
    child.join()
elif __name__ == "__main__":
    app.run() if sys.argv[1] == "serve" else produce()
"""


def check_pair(serving: list[str], *producers: list[str]) -> None:
    pathlib.Path("imports").write_text("")
    worker = Process([sys.executable, *serving])
    worker.wait_for("shop serves ")
    for producing in producers:
        producer = Process([sys.executable, *producing])
        equal((producer.end(), producer.output()), (0, "done\n"), f"{serving} and {producing}: {producer.text}")
    worker.kill_group()

    processes = 1 + len(producers) + sum("spawn" in one for one in producers)
    equal(len(pathlib.Path("imports").read_text().split()), processes, "how often the file was run")


@with_broker()
def the_classes_of_a_script_are_those_of_its_module(_: Broker) -> None:
    pathlib.Path("pkg").mkdir()
    for name, text in {"shop.py": SHOP, "pkg/shop.py": SHOP, "pkg/__init__.py": ""}.items():
        pathlib.Path(name).write_text(text)

    check_pair(["shop.py", "serve"], ["-c", "import shop; shop.produce()"], ["shop.py", "produce"])
    check_pair(["-c", "import shop; shop.app.run()"], ["shop.py", "produce"], ["shop.py", "spawn"])
    check_pair(["-m", "pkg.shop", "serve"], ["-c", "import pkg.shop; pkg.shop.produce()"], ["pkg/shop.py", "produce"])
    check_pair(["-c", "import pkg.shop; pkg.shop.app.run()"], ["-m", "pkg.shop", "produce"], ["pkg/shop.py", "produce"])


PICKLED_KEY = """
import pickle, hillock
from hillock._values._canonical import canonical
class Order:
    pass
assert canonical(hillock.PICKLE, b"compressed by a subclass") == b"compressed by a subclass"
print(canonical(hillock.PICKLE, hillock.PICKLE.encode(Order())) == pickle.dumps(Order(), 5))
"""


def the_name_of_a_script_is_no_part_of_a_derived_key(scratch: pathlib.Path) -> None:
    (scratch / "shop.py").write_text(PICKLED_KEY)
    program = Process([sys.executable, "shop.py"], cwd=scratch)
    equal((program.end(), program.output()), (0, "True\n"), program.text)


def a_module_with_the_name_of_a_script_keeps_its_classes(scratch: pathlib.Path) -> None:
    (scratch / "workers").mkdir()
    (scratch / "billing.py").write_text("class Invoice: pass")
    (scratch / "workers/billing.py").write_text("import hillock; print(hillock.PICKLE.decode(b'cbilling\\nInvoice\\n.', None))")
    program = Process([sys.executable, "-m", "workers.billing"], cwd=scratch)
    equal((program.end(), program.output()), (0, "<class 'billing.Invoice'>\n"), program.text)


ZIPPED = """
import sys, hillock.__main__
app = hillock.App("agent", "mock://")
add = app.register(lambda x: x + 1, name="add")
with app:
    print(add.submit(41).result(30))
sys.frozen, sys.argv[1:] = True, ["worker", "agent:app"]
hillock.__main__.main()
"""


def the_package_needs_only_its_modules(scratch: pathlib.Path) -> None:
    source = ROOT / "clientlib/python"
    with zipfile.ZipFile(scratch / "modules.zip", "w") as archive:
        for path in source.glob("hillock/**/*.py"):
            archive.write(path, path.relative_to(source))

    program = Process([sys.executable, "-c", ZIPPED], cwd=scratch, env={**os.environ, "PYTHONPATH": str(scratch / "modules.zip")})
    equal((program.end(), program.output()), (1, "42\n"), program.text)
    contains(program.text, "a frozen program has no Python interpreter to start child processes")


main([the_classes_of_a_script_are_those_of_its_module, the_name_of_a_script_is_no_part_of_a_derived_key,
      a_module_with_the_name_of_a_script_keeps_its_classes, the_package_needs_only_its_modules])
