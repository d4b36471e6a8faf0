#!/usr/bin/env python3
"""Installs the build into an empty prefix and uses it as a stranger would.

Usage: test_install.py BUILD_DIR. Checks that the files are where they belong, that a C program builds against the shared and
the static library with plain cc through pkg-config and through find_package(Hillock), that neither needs a C++ run
time, and that the installed example configuration is exactly what hillockd prints and accepts."""

import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

BUILD = pathlib.Path(sys.argv[1]).resolve()
HERE = pathlib.Path(__file__).resolve().parent
VERSION = re.findall(r"project\(hillock VERSION ([\d.]+)", (HERE.parents[1] / "CMakeLists.txt").read_text())[0]
EXPECTED = (
    r"bin/hillock", r"sbin/hillockd", r"include/hillock\.h", r"include/hillock_access\.h", r"include/hillock_blob\.h",
    r"include/hillock_types\.h", r"include/hillock_tasks\.h", r"include/hillock_cluster\.h", r"include/hillock_admin\.h",
    r"include/hillock_flow\.h",
    r"include/hillock_bridge\.h", r"include/hillock_sized\.h", r"lib.*/libhillock\.a", r"lib.*/libhillock\.so",
    r"lib.*/libhillock\.so\.0", r"lib.*/pkgconfig/hillock\.pc", r"lib.*/cmake/Hillock/HillockConfig\.cmake",
    r"sbin/hillock-ocsp", r"lib/systemd/system/hillock-ocsp\.(service|timer)", r"lib/systemd/system/hillockd\.service", r"lib/sysusers\.d/hillock\.conf", r"share/doc/hillock/hillockd\.conf",
    r"include/hillock_schedules\.h",
    r"include/hillock_steps\.h",
    r"bin/hillock-gateway", r"lib/systemd/system/hillock-gateway\.service", r"share/doc/hillock/monitoring/.*\.json",
    r"bin/hillock-outbox", r"lib/systemd/system/hillock-outbox@\.service",
    r"share/doc/hillock/LICENSE", r"share/man/man1/hillock\.1", r"share/man/man8/hillockd\.8", r"share/man/man3/.*\.3",
    r"share/bash-completion/completions/hillock", r"share/zsh/site-functions/_hillock", r"share/fish/vendor_completions\.d/hillock\.fish",
)


def run(*command, **options):
    done = subprocess.run([str(part) for part in command], capture_output=True, text=True, **options)
    if done.returncode != 0:
        sys.exit(f"{' '.join(map(str, command))}\nended with {done.returncode}\n{done.stdout}{done.stderr}")
    return done.stdout


def check(condition, text):
    if not condition:
        sys.exit(f"failed: {text}")
    print(f"ok: {text}")


def no_cxx(path):
    needed = run("ldd", path)
    check("libstdc++" not in needed and "libgcc_s" not in needed, f"{path.name} needs no C++ run time")


def links_of(page):
    prose = re.sub(r"(?ms)^```.*?^```$|`[^`\n]*`", "", page.read_text())  # a call of a generic Go function looks like a link
    return {link for link in re.findall(r"\]\(([^)#\s]+)[^)\s]*\)", prose) if not re.match(r"\w+:", link)}


def check_manual(home):
    top = HERE.parents[1]
    pages = [page.relative_to(top) for page in [*top.glob("*.md"), *(top / "docs").rglob("*.md")]]
    missing = [str(page) for page in pages if not (home / page).exists()]
    check(not missing, f"all {len(pages)} pages of the manual are installed {missing}")
    dead = [f"{page}: {link}" for page in home.rglob("*.md") for link in links_of(page) if not (page.parent / link).exists()]
    check(not dead, f"every link of the installed manual leads to an installed file {dead}")
    removed = {(top / page.parent / link).resolve().relative_to(top)
               for page in pages for link in links_of(top / page) - links_of(home / page)}
    lost = [str(path) for path in removed if path in pages or path.suffix in (".png", ".svg")]
    check(not lost, f"only links to source files were turned into text {lost}")


def main(prefix, work):
    run("cmake", "--install", BUILD, "--prefix", prefix)
    present = [str(p.relative_to(prefix)) for p in sorted(prefix.rglob("*")) if not p.is_dir()]
    for pattern in EXPECTED:
        check(any(re.fullmatch(pattern, name) for name in present), f"installed: {pattern}")
    for name in present:
        check(any(re.fullmatch(p, name) for p in EXPECTED) or re.match(r"(share/|lib.*/(cmake|libhillock))", name),
              f"{name} is a file we meant to install")

    check_manual(prefix / "share/doc/hillock")

    library = next(p for p in prefix.rglob("libhillock.so"))
    no_cxx(library)
    undefined = run("nm", "-D", "-u", library)
    check(not re.search(r"\b_Z|__cxa_(?!finalize)|__gxx", undefined), "the shared library asks for no C++ symbol")
    exported = re.findall(r" [TDB] (\w+)", run("nm", "-D", "--defined-only", library))
    check(exported and all(name.startswith("hlk_") for name in exported), f"it exports only hlk_ ({len(exported)} functions)")

    symbols = re.findall(r" ([A-Z]) (\w+)", run("nm", "--defined-only", library.parent / "libhillock.a"))
    inside = [name for kind, name in symbols if not name.startswith("hlk_")]
    check(symbols and not inside, f"the archive defines only hlk_ for others, too {inside[:3]}")

    env = dict(os.environ, PKG_CONFIG_PATH=str(library.parent / "pkgconfig"))
    flags = run("pkg-config", "--cflags", "--libs", "hillock", env=env).split()
    check(flags == [f"-I{prefix}/include", f"-L{library.parent}", "-lhillock"], f"pkg-config knows the prefix of --install ({flags})")
    shared = work / "shared"
    run("cc", "-Wall", "-Wextra", "-Werror", "-std=c11", HERE / "consumer.c", "-o", shared, *flags)
    no_cxx(shared)
    printed = run(shared, env=dict(os.environ, LD_LIBRARY_PATH=str(library.parent)))
    check(VERSION in printed.split(), "a program of plain C runs against the shared library (pkg-config)")
    static = work / "static"
    flags = run("pkg-config", "--static", "--cflags", "--libs", "hillock", env=env).split()
    run("cc", "-std=c11", "-static", HERE / "consumer.c", "-o", static, *flags)
    run(static)
    check(" INTERP " not in run("readelf", "-lW", static), "a program that is linked with -static runs (pkg-config --static)")

    (work / "CMakeLists.txt").write_text(
        "cmake_minimum_required(VERSION 3.25)\nproject(consumer LANGUAGES C)\nfind_package(Hillock 0.1 REQUIRED)\n"
        f"add_executable(consumer {HERE}/consumer.c)\ntarget_link_libraries(consumer PRIVATE Hillock::hillock)\n"
        f"add_executable(consumer_static {HERE}/consumer.c)\n"
        "target_link_libraries(consumer_static PRIVATE Hillock::hillock_static)\n")
    run("cmake", "-S", work, "-B", work / "build", f"-DCMAKE_PREFIX_PATH={prefix}")
    run("cmake", "--build", work / "build")
    run(work / "build/consumer")
    run(work / "build/consumer_static")
    check(True, "programs build through find_package(Hillock) and run")

    daemon = prefix / "sbin/hillockd"
    example = (prefix / "share/doc/hillock/hillockd.conf").read_text()
    defaults = re.sub(r"# Instead of the default (\S+), derived from .*\n(\w+) = .*", r"\2 = \1", run(daemon, "--print-config"))
    check(defaults == example, "the example configuration is what hillockd --print-config says")
    run(daemon, "--config", prefix / "share/doc/hillock/hillockd.conf", "--check-config")
    check(True, "hillockd accepts it")
    check(run(daemon, "--version") == f"hillockd {VERSION}\n", "hillockd --version")
    unit = (prefix / "lib/systemd/system/hillockd.service").read_text()
    check(f"\nExecStart={daemon} " in unit, "the unit starts the installed program")
    with subprocess.Popen([prefix / "bin/hillock", "up", work / "up", "--port=0", "--http-port=0", "--metrics-port=0"],
                          stdout=subprocess.PIPE, text=True, env={"PATH": str(work)}) as up:
        said = up.stdout.readline()
        up.terminate()
    check("is running" in said and up.returncode == 0, "hillock up finds the installed broker and gateway")
    with_libpq = [path.name for path in [*prefix.glob("*bin/*"), library] if b"libpq.so" in path.read_bytes()]
    check(with_libpq == ["hillock-outbox"], f"only the relay needs libpq {with_libpq}")
    stage = work / "stage"
    run("cmake", "--install", BUILD, "--prefix", "/opt/hillock", env=dict(os.environ, DESTDIR=str(stage)))
    texts = [p.read_text() for p in stage.rglob("*.pc")] + [p.read_text() for p in stage.rglob("*.service")]
    check(len(texts) == 5 and all("/opt/hillock/" in text and str(stage) not in text for text in texts),
          "with DESTDIR files say where they will be, not where they are put")

    check_manual(stage / "opt/hillock/share/doc/hillock")

    # Exposure 2.0 at most, in tenths. Offline: nothing of this machine is asked.
    if shutil.which("systemd-analyze"):
        for name in ("hillockd.service", "hillock-gateway.service", "hillock-outbox@.service"):
            run("systemd-analyze", "security", "--offline=true", "--threshold=20", "--no-pager", prefix / "lib/systemd/system" / name)
            check(True, f"systemd-analyze security: the exposure of {name} is 2.0 at most")
    else:
        print("skipped systemd_exposure: systemd-analyze is not installed")


with tempfile.TemporaryDirectory(prefix="hillock_install_") as scratch:
    directory = pathlib.Path(scratch)
    (directory / "prefix").mkdir()
    (directory / "work").mkdir()
    main(directory / "prefix", directory / "work")
