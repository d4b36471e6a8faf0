"""Cross-compiles the programs and the unit tests for arm64, and runs them under qemu-user.

Usage: run.py long_arm64 BUILD_DIR [TEST...]. It builds in BUILD_DIR/arm64, so a second run is incremental. It needs Debian's
g++-aarch64-linux-gnu and qemu-user. The arm64 libraries come from this machine's apt sources, and are unpacked into
~/.cache/hillock/arm64 without installing anything. ARM64_JOBS limits the parallel jobs; ARM64_TESTS selects tests by a pattern."""

import os
import pathlib
import re
import shlex
import shutil
import subprocess
import sys

from broker import BUILD, equal, main, skip_part

SOURCE = pathlib.Path(__file__).resolve().parents[3]
CACHE = pathlib.Path(os.environ.get("HILLOCK_CACHE") or f"{os.environ.get('XDG_CACHE_HOME') or pathlib.Path.home() / '.cache'}/hillock")
ROOT, OUT, TRIPLE = CACHE / "arm64/root", BUILD.resolve() / "arm64", "aarch64-linux-gnu"
JOBS = os.environ.get("ARM64_JOBS") or str(os.cpu_count())
PACKAGES = ("liburing-dev libconfuse-dev libjansson-dev libpcre2-dev libxxhash-dev libwolfssl-dev libcurl4-openssl-dev libexpat1-dev "
            "libmicrohttpd-dev libwslay-dev nettle-dev libcmocka-dev libflatbuffers-dev libc6-dev").split()
QEMU = ["qemu-aarch64", "-L", str(ROOT)]


def unpack_libraries() -> bool:
    """apt gets lists and a package status of its own, so the machine's packages and architectures stay as they are."""
    apt = ROOT.parent / "apt"
    if (ROOT / "done").exists():
        return True
    for folder in (apt / "lists/partial", apt / "archives/partial", ROOT):
        folder.mkdir(parents=True, exist_ok=True)
    (apt / "status").touch()
    options = [f"-o{option}" for option in ("APT::Architecture=arm64", "APT::Architectures=arm64", f"Dir::State::Lists={apt}/lists",
                                            f"Dir::Cache={apt}", f"Dir::State::status={apt}/status", "Debug::NoLocking=1")]
    for words in (["update"], ["install", "-y", "--download-only", "--no-install-recommends", *PACKAGES]):
        if subprocess.run(["apt-get", "-qq", *options, *words], stdin=subprocess.DEVNULL, check=False).returncode != 0:
            return False
    for package in apt.glob("archives/*.deb"):
        subprocess.run(["dpkg-deb", "-x", package, ROOT], check=True)
    if not (ROOT / "lib").exists():  # a release that has everything in /usr
        (ROOT / "lib").symlink_to("usr/lib")
    for link in ROOT.glob(f"usr/lib/{TRIPLE}/*"):
        if link.is_symlink() and (target := link.readlink()).is_absolute():
            link.unlink()
            link.symlink_to(ROOT / target.relative_to("/"))
    shutil.rmtree(apt)
    (ROOT / "done").touch()
    return True


def build() -> None:
    libraries = f"{ROOT}/usr/lib/{TRIPLE}"
    settings = {"CMAKE_SYSTEM_NAME": "Linux", "CMAKE_SYSTEM_PROCESSOR": "aarch64", "CMAKE_SYSROOT": ROOT,
                "HILLOCK_TESTS": "ON", "HILLOCK_WERROR": "ON",
                "CMAKE_C_COMPILER": f"{TRIPLE}-gcc", "CMAKE_CXX_COMPILER": f"{TRIPLE}-g++", "CMAKE_CROSSCOMPILING_EMULATOR": ";".join(QEMU),
                "CMAKE_C_FLAGS_RELWITHDEBINFO": "-O1 -DNDEBUG -Wno-format-truncation", "CMAKE_CXX_FLAGS_RELWITHDEBINFO": "-O1 -DNDEBUG",
                "CMAKE_EXE_LINKER_FLAGS": f"-Wl,-rpath-link,{libraries}:{ROOT}/lib/{TRIPLE}", "CMAKE_FIND_ROOT_PATH_MODE_PROGRAM": "NEVER",
                "CMAKE_FIND_ROOT_PATH_MODE_LIBRARY": "ONLY", "CMAKE_FIND_ROOT_PATH_MODE_INCLUDE": "ONLY",
                "CMAKE_C_COMPILER_LAUNCHER": shutil.which("ccache") or ""}
    packages = {"PKG_CONFIG_LIBDIR": f"{libraries}/pkgconfig", "PKG_CONFIG_SYSROOT_DIR": str(ROOT)}
    os.environ.update(packages)
    subprocess.run(["cmake", "-S", SOURCE, "-B", OUT, "-G", "Ninja", *(f"-D{key}={value}" for key, value in settings.items())], check=True)
    tests = [path.stem for path in SOURCE.glob("tests/unit/**/test_*.c") if re.search(os.environ.get("ARM64_TESTS", ""), path.stem)]
    subprocess.run(["ninja", "-C", OUT, "-j", JOBS, "-k", "0", "hillockd", "hillock", "sim_broker", *tests], check=True)
    for name in ("hillockd", "hillock", "hillock-gateway"):  # tests start these, and the kernel may not know to call qemu
        if (OUT / name).read_bytes()[:4] == b"\x7fELF":
            (OUT / name).replace(OUT / f"{name}.arm64")
            (OUT / name).write_text(f'#!/bin/sh\nexec {shlex.join([*QEMU, f"{OUT}/{name}.arm64"])} "$@"\n')
            (OUT / name).chmod(0o755)


def the_unit_tests_pass(_: pathlib.Path) -> None:
    done = subprocess.run(["ctest", "--test-dir", OUT, "-j", JOBS, "-L", "unit", "-R", os.environ.get("ARM64_TESTS", "."),
                           "--output-on-failure", "--no-tests=error", "--timeout", "900"], check=False)
    log = (OUT / "Testing/Temporary/LastTest.log").read_text(errors="replace")
    for case in sorted(set(re.findall(r"(?m)^\[  SKIPPED \] (\w+)$", log))):
        skip_part(case, "it cannot run on emulated arm64")
    equal(done.returncode, 0, "ctest")


if not all(map(shutil.which, (f"{TRIPLE}-g++", QEMU[0], "apt-get"))) or not unpack_libraries():
    print(f"skipped: it needs g++-{TRIPLE}, qemu-user, and apt sources that have arm64")
    sys.exit(77)
build()
main([the_unit_tests_pass])
