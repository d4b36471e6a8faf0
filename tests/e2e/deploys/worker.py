"""The worker of long_deploys.py, as a program and for `python -m hillock worker`."""

import os
import pathlib
import sys
import time

import hillock

# Two apps, because the worker command must end them together.
app, other = (hillock.App(os.environ["APP"], params={"size": 1}, grace=25, timeout=float(os.environ["TIMEOUT"])) for _ in range(2))
options = {"queue": os.environ["QUEUE"]} if os.environ["QUEUE"] else {}


@app.register(**options)
def first(seconds: float) -> None:
    pathlib.Path(os.environ["STARTS"]).touch()
    if seconds < 0:
        raise RuntimeError("it fails")
    time.sleep(seconds)


@(app if __name__ == "__main__" else other).register(**options)
def second(seconds: float) -> None:
    time.sleep(seconds)


if __name__ == "__main__":
    try:
        app.run(until_empty="--until-empty" in sys.argv)
    except hillock.Error as error:
        print(error, file=sys.stderr)
        sys.exit(3 if error.name == "WRONG_STATE" else 1)
