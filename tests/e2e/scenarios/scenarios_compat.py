"""Later versions: what this one says to data, brokers and clients that know more than it does. Earlier ones: tests/compat.

Usage: run.py scenarios_compat BUILD_DIR [TEST...]"""

import ctypes
import os
import pathlib
import runpy
import shutil
import signal
import subprocess

from broker import BUILD, Broker, Skip, contains, equal, main, offline, refused_start

NEWER = runpy.run_path(str(pathlib.Path(__file__).resolve().parents[2] / "compat/newer.py"))
# What a later version could have changed of the last record of a kind: kinds are those of docs/diskformat.md.
LATER = [(1, "version", 9), (1, "2", 77), (2, "version", 9), (2, "kind", 99), (2, "2", 255), (2, "3", 128), (3, "version", 9),
         (3, "kind", 61), (12, "version", 9), (12, "1", 77)]


def what_a_later_version_has_written_is_refused_in_words(directory: pathlib.Path) -> None:
    broker = Broker(directory / "data")
    number = broker.ask("submit", "a.v1.B", "--payload", "x")["id"]
    broker.run("submit", "a.v1.B", "--payload", "y")
    broker.run("task", "cancel", number)
    broker.run("schedule", "add", "later", "--every", "1h", "--type", "a.v1.B")
    broker.end(signal.SIGKILL)  # all of it is replayed by the next start
    for number, (kind, field, value) in enumerate(LATER):
        data = directory / f"later{number}"
        shutil.copytree(directory / "data", data)
        NEWER["make_newer"](data, kind, field, value)
        status, said = refused_start(data)
        contains(said, "a newer version of hillockd wrote it")
        equal(status > 0, True, f"an exit, not a signal ({status})")
        done = offline("fsck", data)
        contains(done.stdout + done.stderr, "a newer version of hillockd wrote it")
        equal(done.returncode > 0, True, "fsck finds it")
    equal(offline("fsck", directory / "data").returncode, 0, "fsck of what was not touched")


def unsanitized() -> None:
    if os.environ.get("HILLOCK_SANITIZE"):
        raise Skip("the library wants a program with the same sanitizer")


def a_binding_says_how_long_its_structs_are(_: pathlib.Path) -> None:
    """It knows the beginning of two of them, and no more."""
    unsanitized()

    class Error(ctypes.Structure):
        _fields_ = [("kind", ctypes.c_int), ("code", ctypes.c_int), ("retryable", ctypes.c_bool), ("text", ctypes.c_char * 31)]

    class SubmitOptions(ctypes.Structure):
        _fields_ = [("type", ctypes.c_char_p), ("queue", ctypes.c_char_p)]

    library = ctypes.CDLL(str(next((BUILD / "clientlib").glob("libhillock.so"))))
    client, task = ctypes.c_void_p(), ctypes.c_uint64()
    room = (Error * 2)()
    options = SubmitOptions(b"a.v1.B", None)
    size = ctypes.c_size_t(ctypes.sizeof(Error))
    equal(library.hlk_connect_sized(b"nothing://", 1000, ctypes.byref(client), room, size) != 0, True, "a refusal")
    equal(len(room[0].text) > 0 and bytes(room[1]) == bytes(len(bytes(room[1]))), True, "its text, and nothing behind it")
    equal(library.hlk_connect_sized(b"mock://", 1000, ctypes.byref(client), room, size), 0, "connect")
    equal(library.hlk_submit_wait_sized(client, ctypes.byref(options), ctypes.c_size_t(ctypes.sizeof(options)), b"x", ctypes.c_size_t(1),
                                        1000, ctypes.byref(task), None), 0, "submit")
    equal(task.value > 0, True, "a task")
    library.hlk_close(client, 0)


def a_program_in_cxx_has_functions_as_values(directory: pathlib.Path) -> None:
    unsanitized()
    here = pathlib.Path(__file__).resolve().parent
    library = (BUILD / "clientlib").resolve()
    subprocess.run(["c++", "-std=c++11", "-Wall", "-Wextra", "-Wredundant-decls", "-Werror", f"-I{here.parents[2]}/clientlib",
                    here / "functions.cc", "-o", directory / "program", f"-L{library}", "-lhillock"], check=True)
    done = subprocess.run([directory / "program"], env=dict(os.environ, LD_LIBRARY_PATH=str(library)), check=False)
    equal(done.returncode, 0, "the program")


if __name__ == "__main__":
    main([what_a_later_version_has_written_is_refused_in_words, a_binding_says_how_long_its_structs_are,
          a_program_in_cxx_has_functions_as_values])
