"""What the Python programs of this folder share. Each is run as PROGRAM PREFIX, and prints the number of its checks.

HILLOCK is the command, and HILLOCK_URL a broker. HILLOCKD and NEW_HILLOCK are the broker and the command of the version under test."""

import contextlib
import json
import os
import subprocess
import sys
import tempfile
import time

WAIT_S = 280
PREFIX = sys.argv[1].replace(".", "_")
checks = 0


def same(got, want):
    global checks
    assert got == want, f"got {got!r}, want {want!r}"
    checks += 1


def finish():
    print(checks)


def raised(function, *args):
    """The exception that the call raises, or None."""
    try:
        function(*args)
    except Exception as error:
        return error
    return None


def until(condition):
    """Returns the first true value of the condition."""
    end = time.monotonic() + WAIT_S
    while not (value := condition()):
        assert time.monotonic() < end, f"{condition.__code__.co_filename}:{condition.__code__.co_firstlineno} was never true"
        time.sleep(0.05)
    return value


def attempt(*args, program="HILLOCK", timeout=f"{WAIT_S}s"):
    command = [os.environ[program], "--timeout", timeout, *map(str, args)]
    return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)


def run(*args, **options):
    """Runs a command that must succeed, and returns its output."""
    done = attempt(*args, **options)
    assert done.returncode == 0, f"hillock {args} has ended with {done.returncode}: {done.stderr}"
    return done.stdout


def ask(*args, **options):
    return json.loads(run(*args, "-o", "json", **options))


@contextlib.contextmanager
def background(*command):
    """Runs a server, and prints its log if the block fails."""
    with tempfile.TemporaryFile("a+") as log:
        process = subprocess.Popen(list(map(str, command)), stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        try:
            yield process
        except BaseException:
            log.seek(0)
            print(log.read()[-3000:], file=sys.stderr)
            raise
        finally:
            process.kill()
            process.wait()


@contextlib.contextmanager
def broker(data, *options):
    """Runs a broker on that directory, and yields the URL of its Unix socket."""
    url = f"unix://{data}.s"
    with background(os.environ["HILLOCKD"], "--data", data, "--segment-size", "8MiB", "--listen", url, *options) as process:
        until(lambda: process.poll() is not None or os.path.exists(f"{data}.s") and attempt("--server", url, "stats").returncode == 0)
        assert process.poll() is None, f"the broker has ended with {process.returncode}"
        yield url
