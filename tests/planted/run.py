#!/usr/bin/env python3
"""Shows that the tests can fail. Each patch in this folder plants one bug, and names a test in its line "Caught-by: COMMAND".

Usage: run.py WORK_DIR NAME...

COMMAND is a target of the build, an end-to-end program or the worker table, with its arguments. Variables can stand before it.
The patch is applied to a copy of the tree in WORK_DIR. The bug is caught only if the test reports a failure of its own with the patch,
and passes without it. A test that is skipped gives exit status 77."""

import hashlib
import itertools
import os
import pathlib
import re
import shutil
import subprocess
import sys

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[1]
SKIPPED = 77
TIMEOUT_S = 600
# A failed case of cmocka or of a script, a failed seed of the simulator, or a broken invariant of the product.
OWN_FAILURE = re.compile(r"(?m)^(?:\[  FAILED  \] |FAILED  |seed \d+: |hillock: invariant broken: ).*")
SKIP_LINE = re.compile(r"(?m)^(?:skipped |\[  SKIPPED \] ).*")


class Copy:
    """A copy of the tree with its own build. Only the files that differ are written, so each build is incremental."""

    def __init__(self, work: pathlib.Path) -> None:
        self.work, self.source, self.build = work, work / "src", work / "src/build/release"
        listing = subprocess.check_output(["git", "ls-files", "--cached", "--others", "--exclude-standard"], cwd=ROOT, text=True)
        self.files = {name: (ROOT / name).read_bytes() for name in listing.splitlines() if (ROOT / name).is_file()}
        self.digest = hashlib.sha256(b"".join(self.files.values()))

    def restore(self) -> None:
        for folder, subfolders, names in os.walk(self.source):
            subfolders[:] = [name for name in subfolders if name not in ("build", "node_modules")]
            for file in (pathlib.Path(folder, name) for name in names):
                if str(file.relative_to(self.source)) not in self.files:
                    file.unlink()

        for name, content in self.files.items():
            path = self.source / name
            if not path.exists() or path.read_bytes() != content:
                path.parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(ROOT / name, path)

    def program(self, name: str) -> tuple[list[str], list[str | pathlib.Path]]:
        """The targets that a test needs, and the words that start it."""
        if name == "table.py":
            return ["hillockd", "hillock", "table_worker"], [sys.executable, self.source / "tests/workers/table.py", self.build]
        if name.endswith(".py"):
            return ["hillockd", "hillock", "hillock_shared"], [sys.executable, self.source / "tests/e2e/run.py", name, self.build]
        return [name], [self.build / "tests" / name]

    def run(self, command: list[str]) -> subprocess.CompletedProcess[str]:
        """Builds the program and runs it. Raises an error if the build fails or the time is up, because that proves nothing."""
        variables = dict(word.split("=", 1) for word in itertools.takewhile(lambda word: "=" in word, command))
        program, *arguments = command[len(variables):]
        targets, start = self.program(program)

        if not (self.build / "build.ninja").exists():
            launchers = [f"-DCMAKE_{language}_COMPILER_LAUNCHER=ccache" for language in ("C", "CXX") if shutil.which("ccache")]
            subprocess.run(["cmake", "--preset", "release", "-DHILLOCK_TESTS=ON", "-DHILLOCK_WERROR=ON", *launchers],
                           cwd=self.source, check=True)
        # The folders lie as in the checkout, so ccache finds the objects of its build.
        subprocess.run(["ninja", "--quiet", "-C", self.build, *targets],
                       env=os.environ | {"CCACHE_BASEDIR": str(self.source), "CCACHE_NOHASHDIR": "1"}, check=True)

        return subprocess.run([*start, *arguments], cwd=self.work, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                              env=os.environ | variables, errors="replace", timeout=TIMEOUT_S, check=False)

    def passes_without_bug(self, command: list[str]) -> bool:
        """Several bugs share a test, so a pass is remembered for this tree."""
        key = self.digest.copy()
        key.update(" ".join(command).encode())
        stamp = self.work / f"{key.hexdigest()}.passed"
        if not stamp.exists():
            self.restore()
            done = self.run(command)
            if done.returncode != 0:
                print(done.stdout)
                return False
            stamp.touch()
        return True


def check(copy: Copy, patch: pathlib.Path) -> int:
    command = patch.read_text().partition("Caught-by: ")[2].splitlines()[0].split()
    program = next(word for word in command if "=" not in word)

    copy.restore()
    subprocess.run(["patch", "-d", copy.source, "-p1", "--no-backup-if-mismatch", "--force", "--silent", "-i", patch], check=True)
    done = copy.run(command)

    failure, skip = OWN_FAILURE.search(done.stdout), SKIP_LINE.search(done.stdout)
    if done.returncode == SKIPPED or (done.returncode == 0 and skip):
        print(f"skipped {patch.stem}: {program} did not run: {skip[0] if skip else done.stdout.strip()}")
        return SKIPPED
    if done.returncode == 0 or not failure:
        print(f"{done.stdout}\nFAILED  {patch.stem}: {program} ended with status {done.returncode}, and reported no failure")
        return 1

    # Of the simulator's seeds, only the one that failed has to pass without the bug.
    seed = re.search(r"(?m)^seed (\d+): ", done.stdout) if program == "sim_broker" else None
    if not copy.passes_without_bug([*command, "--seed", seed[1]] if seed else command):
        print(f"FAILED  {patch.stem}: {program} also fails without the bug")
        return 1
    print(f"ok      {patch.stem}: {failure[0][:200]}")
    return 0


def main() -> int:
    patches = [HERE / f"{name}.patch" for name in sys.argv[2:]]
    if not patches:
        sys.exit(__doc__)
    if missing := [patch.name for patch in patches if not patch.exists()]:
        sys.exit(f"run.py: there is no {missing[0]} in {HERE}")
    copy = Copy(pathlib.Path(sys.argv[1]).resolve())
    statuses = {check(copy, patch) for patch in patches}
    return 1 if 1 in statuses else max(statuses)


if __name__ == "__main__":
    sys.exit(main())
