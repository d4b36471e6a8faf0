"""What git knows about the checkout: its files, those that have changed, and its commit."""

import functools
import pathlib
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]


def git(*arguments: str) -> str:
    return subprocess.check_output(["git", *arguments], cwd=ROOT, text=True)


def file_names(*arguments: str) -> list[str]:
    return [name for name in git(*arguments).split("\0") if name]


def list_files(*patterns: str) -> list[str]:
    """Includes new files, unless git ignores them."""
    return sorted(set(file_names("ls-files", "-z", "--cached", "--others", "--exclude-standard", *patterns)))


@functools.cache
def files(*patterns: str) -> list[str]:
    """The files that existed when the run first asked for them."""
    return [name for name in list_files(*patterns) if (ROOT / name).is_file()]


class NewFiles:
    """Notices files that are created during a run. `files` does not list them, so they are nobody's input."""

    def __init__(self) -> None:
        self.known = set(files())
        self.folders = sorted({ROOT / folder for name in self.known for folder in pathlib.PurePath(name).parents})
        self.times: list[int] = []
        self.seen = False

    def have_appeared(self) -> bool:
        # Asking git after each test would cost more than most tests do.
        times = [folder.stat().st_ctime_ns for folder in self.folders if folder.exists()]
        if times != self.times and not self.seen:
            self.times = times
            self.seen = any((ROOT / name).is_file() for name in set(list_files()) - self.known)
        return self.seen


def whole_checkout() -> list[pathlib.Path]:
    return [ROOT / file for file in files()]


def changed_files(commit: str) -> list[str]:
    """The files that differ from this commit, whether they are committed or not. A moved file counts at both of its places."""
    try:
        found = git("rev-parse", "--quiet", "--verify", "--end-of-options", f"{commit}^{{commit}}").strip()
    except subprocess.CalledProcessError:
        sys.exit(f"--changed: {commit!r} is not a commit of this repository")

    return file_names("diff", "-z", "--name-only", "--no-renames", found, "--") + file_names("ls-files", "-z", "-o", "--exclude-standard")


def clean_commit() -> str | None:
    """The commit of the checkout, unless a file differs from it."""
    return None if git("status", "--porcelain", "--untracked-files=normal") else git("rev-parse", "HEAD").strip()


def describe() -> str:
    commit = git("rev-parse", "--short=8", "HEAD").strip()
    return f"commit {commit}" + ("" if clean_commit() else " with uncommitted changes")
