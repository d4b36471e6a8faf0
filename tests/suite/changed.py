"""Chooses the parts that a change can reach. It reads the table "Which parts to run" of docs/testing.md, so the page cannot disagree."""

import dataclasses
import fnmatch
import re
import subprocess
import sys
from collections.abc import Iterable

from jobs import ROOT
from parts import COMMIT, FULL

PAGE = "docs/testing.md"
HEADING = "### Which parts to run\n"


@dataclasses.dataclass
class Row:
    paths: list[str]  # files, folders, or patterns with *
    parts: list[str]

    def covers(self, file: str) -> bool:
        return any(matches(path, file) for path in self.paths)


def matches(path: str, file: str) -> bool:
    return fnmatch.fnmatchcase(file, path) or fnmatch.fnmatchcase(file, f"{path}/*")


def read_table() -> list[Row]:
    section = (ROOT / PAGE).read_text().partition(HEADING)[2].partition("\n#")[0]
    rows = []
    for paths, parts in re.findall(r"(?m)^\| (`.*?) \| (.*) \|$", section):
        names = [] if parts == "nothing" else parts.strip("`").split()
        if unknown := [name for name in names if name not in FULL]:
            sys.exit(f"{PAGE} names the part {unknown[0]}, which does not exist")
        rows.append(Row(re.findall(r"`([^`]+)`", paths), names))
    return rows


def changed_files(commit: str) -> list[str]:
    """The files that differ from this commit, whether they are committed or not. A moved file counts at both of its places."""
    def git(*arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(["git", *arguments], cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)

    found = git("rev-parse", "--quiet", "--verify", "--end-of-options", f"{commit}^{{commit}}")
    if found.returncode != 0:
        sys.exit(f"--changed: {commit!r} is not a commit of this repository")

    listings = [git("diff", "-z", "--name-only", "--no-renames", found.stdout.strip(), "--"),
                git("ls-files", "-z", "--others", "--exclude-standard")]
    if any(listing.returncode != 0 for listing in listings):
        sys.exit("--changed: git could not list the changed files")
    return [name for listing in listings for name in listing.stdout.split("\0") if name]


def parts_for(files: Iterable[str]) -> list[str]:
    """The commit suite and the parts of every row that covers one of the files, in the order of a full run."""
    table = read_table()
    chosen = set(COMMIT)
    for file in files:
        rows = [row for row in table if row.covers(file)]
        if not rows:
            print(f"{PAGE} has no row for {file}, so all parts run", file=sys.stderr)
            return list(FULL)
        chosen.update(part for row in rows for part in row.parts)
    return [name for name in FULL if name in chosen]
