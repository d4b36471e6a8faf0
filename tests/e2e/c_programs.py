"""Compiles C programs against the build's shared library, with its compiler and its sanitizers, and talks to programs line by line."""

import os
import pathlib
import re
import subprocess

from broker import BUILD, Process, wait_until

WAIT_S = 200


def compile_program(folder: pathlib.Path, name: str, source: str) -> pathlib.Path:
    cache, library = (BUILD / "CMakeCache.txt").read_text(), BUILD / "clientlib"
    settings = dict(re.findall(r"(?m)^(CMAKE_C_COMPILER|HILLOCK_SANITIZE):\w+=(.*)$", cache))
    sanitizers = [f"-fsanitize={settings['HILLOCK_SANITIZE']}", "-fno-sanitize-recover=all"] if settings["HILLOCK_SANITIZE"] else []
    (folder / f"{name}.c").write_text(source)
    subprocess.run([settings["CMAKE_C_COMPILER"], "-O1", "-Wall", "-Werror", *sanitizers, f"-I{library}/include", folder / f"{name}.c",
                    "-o", folder / name, f"-L{library}", f"-Wl,-rpath,{library}", "-lhillock"], check=True)
    return folder / name


class Dialogue(Process):
    """A program that answers each line of its input with one line."""

    def __init__(self, args: list[object], url: str, **env: str) -> None:
        reader, writer = os.pipe()
        super().__init__(["sh", "-c", f'exec "$@" < /dev/fd/{reader}', "sh", *args], pass_fds=[reader],
                         env=os.environ | env | {"HILLOCK_URL": url})
        os.close(reader)
        self.input = os.fdopen(writer, "wb")
        self.read_to = 0

    def say(self, line: bytes) -> None:
        self.input.write(line + b"\n")
        self.input.flush()

    def answer(self) -> bytes:
        def whole_line() -> int:
            size = os.fstat(self.out.fileno()).st_size
            if size > self.read_to and os.pread(self.out.fileno(), 1, size - 1) == b"\n":
                return size
            assert self.process.poll() is None, f"{self.process.args} has ended with {self.end()}: {self.text}"
            return 0

        begin, self.read_to = self.read_to, wait_until(whole_line, f"an answer of {self.process.args}", WAIT_S)
        return os.pread(self.out.fileno(), self.read_to - begin - 1, begin)

    def ask(self, line: bytes) -> bytes:
        self.say(line)
        return self.answer()

    def finish(self) -> int:
        self.input.close()
        return self.end()
