"""Installs the Go library from a git URL as its README describes, and compiles a program with it for macOS and Windows.

Usage: run.py long_go_module BUILD_DIR. It is offline: git maps the README's host to a local repository, and may use no other protocol."""

import pathlib
import shutil
import sys

import toolchains
from broker import contains, equal, main

sys.path.insert(0, str(toolchains.ROOT / "tests/install"))
from test_go_module import by_a_local_path, install_and_run, readme_block  # noqa: E402


def from_a_git_url(folder: pathlib.Path) -> None:
    repository = folder / "server/hillock"
    shutil.copytree(toolchains.GO, repository / "clientlib/go")
    (folder / "gitconfig").write_text(f'[url "file://{repository.parent}/"]\ninsteadOf = https://git.example.com/\n'
                                      '[protocol]\nallow = never\n[protocol "file"]\nallow = always\n'
                                      "[user]\nname = test\nemail = test@example.com\n")
    env = {"GIT_CONFIG_GLOBAL": str(folder / "gitconfig"), "GIT_CONFIG_NOSYSTEM": "1",
           "GOMODCACHE": str(folder / "modules"), "GOFLAGS": "-modcacherw -buildvcs=false", "GOPRIVATE": "git.example.com"}
    toolchains.run(["sh", "-ec", "git init -b main; git add .; git commit -m library"], repository, env)
    module = install_and_run(folder, readme_block("sh", "GOPRIVATE"), env)
    contains((module / "go.sum").read_text(), "git.example.com/hillock.git/clientlib/go v0.0.0-")


def for_macos_and_windows(folder: pathlib.Path) -> None:
    module = by_a_local_path(folder)
    for system, processor, magic in ("darwin", "arm64", b"\xcf\xfa\xed\xfe"), ("windows", "386", b"MZ"):
        env = toolchains.go_environment() | {"GOOS": system, "GOARCH": processor, "CGO_ENABLED": "0", "GOFLAGS": "-buildvcs=false"}
        toolchains.run(["go", "build", "hillock.invalid/hillock/..."], module, env)
        toolchains.run(["go", "build", "-o", system, "."], module, env)
        equal((module / system).read_bytes()[:len(magic)], magic, f"the start of the program for {system}")


if __name__ == "__main__":
    main([from_a_git_url, for_macos_and_windows])
