"""A Celery application on release 0.3.0: celery_app.py PREFIX, with HILLOCK_URL. It starts its own worker, and prints the number of its
checks."""

import subprocess
import sys
import warnings

import celery
import hillock.celery  # noqa: F401 (registers the scheme hillock://)

warnings.filterwarnings("ignore", "You're running the worker with superuser privileges")
app = celery.Celery("shop", broker="hillock://", backend="hillock://")
app.conf.task_default_queue = sys.argv[1]
checks = 0


def same(got, want):
    global checks
    assert got == want, f"got {got!r}, want {want!r}"
    checks += 1


@app.task
def add(x, y):
    return x + y


@app.task(acks_late=True)
def total(numbers):
    return sum(numbers)


@app.task(bind=True)
def retried(self):
    if self.request.retries < 2:
        raise self.retry(countdown=0.01)
    return self.request.retries


@app.task
def refuse():
    raise KeyError("never")


if sys.argv[2:] == ["worker"]:
    app.worker_main(["--quiet", "worker", "--pool=threads", "--hostname=w@test", "--loglevel=critical", "--without-mingle"])
    sys.exit()

early = add.apply_async((2, 3), priority=9)
same(early.state, "PENDING")
worker = subprocess.Popen([sys.executable, *sys.argv, "worker"], stdout=subprocess.DEVNULL)
try:
    same(early.get(60), 5)
    same(app.AsyncResult(early.id).state, "SUCCESS")
    same(retried.delay().get(60), 2)
    same(repr(refuse.delay().get(60, propagate=False)), "KeyError('never')")
    same((add.s(1, 2) | add.s(10)).delay().get(60), 13)
    same(celery.chord([add.s(n, n) for n in range(3)])(total.s()).get(60), 6)
    same(app.control.ping(["w@test"], timeout=60), [{"w@test": {"ok": "pong"}}])
    add.apply_async((1, 1), countdown=3600)
    same(app.control.purge(), 1)
finally:
    worker.kill()
    worker.wait()
print(checks)
