"""The memory of a Python worker stays flat over a million tasks.

Usage: run.py long_python_memory BUILD_DIR [TEST...]"""

import pathlib

from broker import Broker, equal, main
from package import hillock, program

ROUND = 50_000
GROWTH_MAX = 4 << 20  # bytes; a leak of five bytes for each task is over it


def a_million_tasks_leave_nothing_in_the_worker(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", heartbeat="10s")
    worker = program(broker.url, """
        import hillock
        app = hillock.App("app")
        @app.register
        def plain(x: int) -> int:
            return x
        @app.register
        async def coroutine(x: int) -> int:
            return x
        app.run()""")
    worker.wait_for("app serves")
    sizes = []
    for number in range(22):  # the first two rounds warm it up
        function = hillock.find("app", "plain" if number % 5 else "coroutine", url=broker.url).options(retention=60)
        equal(function.map(range(ROUND)) == list(range(ROUND)), True, "the results are right")
        sizes.append(int(pathlib.Path(f"/proc/{worker.process.pid}/status").read_text().split("VmRSS:")[1].split()[0]) << 10)
    print("resident MiB after each round:", *(f"{size / 2**20:.1f}" for size in sizes))
    assert max(sizes[2:]) - sizes[1] < GROWTH_MAX
    hillock.close()


main([a_million_tasks_leave_nothing_in_the_worker])
