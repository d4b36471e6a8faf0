#!/usr/bin/env python3
"""Writes every generated file that is committed. Run it after you change a table, a library's API or the options of a command.

    tools/generate.py [--check] [BUILD_DIR]

With BUILD_DIR it also builds hillockd and hillock there, and writes the files that are made from their output. With --check it builds
and writes nothing, and fails if a file is out of date. The test tidy_generated runs that check.

The references of the Go and TypeScript libraries need Go, Node.js and npm, which `tools/setup.sh test` installs."""

import argparse
import pathlib
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from tools.generators import api_pages, codecs, library, npm, options, programs, reasons, sources, task_option_lists, verbs  # noqa: E402
from tools.generators.tables import ROOT  # noqa: E402


def update(files: dict[str, str], check: bool) -> list[str]:
    """Returns the files that were out of date. The others keep their modification time, so that the build skips them."""
    stale = [name for name, text in files.items() if not (ROOT / name).exists() or (ROOT / name).read_text("utf-8") != text]
    for name in stale:
        if not check:
            (ROOT / name).write_text(files[name], "utf-8")
        print(f"{name} is out of date: run tools/generate.py BUILD_DIR" if check else f"wrote {name}")
    return stale


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--check", action="store_true", help="only report the files that are out of date")
    parser.add_argument("build", nargs="?", type=pathlib.Path, metavar="BUILD_DIR", help="a configured build directory")
    args = parser.parse_args()
    from_tables = task_option_lists.files(sources.files())
    stale = update(from_tables | library.files() | options.files() | verbs.files() | reasons.files() | codecs.files() | npm.files(),
                   args.check)
    stale += update(api_pages.files(), args.check)  # after the codecs, which are a part of those libraries
    if args.build:
        if not args.check and subprocess.run(["cmake", "--build", args.build, "--target", "hillockd", "hillock"], check=False).returncode:
            return 1
        stale += update(programs.files(args.build.resolve()), args.check)
    return 1 if args.check and stale else 0


if __name__ == "__main__":
    sys.exit(main())
