"""What a build needs from the system, for the tests of reduced builds."""

import os
import pathlib
import re
import subprocess

from broker import equal

SOURCE = pathlib.Path(__file__).resolve().parents[2]


def output_of(*command, **options):
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True, stdin=subprocess.DEVNULL, check=False, **options)
    equal(done.returncode, 0, f"{command}: {done.stdout}{done.stderr}")
    return done.stdout


def check_headers(build, unwanted):
    """No object of the build was compiled from a system header that matches the pattern."""
    headers = set(re.findall(r"/usr/include/(\S+)", output_of("ninja", "-C", build, "-t", "deps")))
    equal("stdio.h" in headers, True, "ninja knows the headers")
    equal(sorted(header for header in headers if re.search(unwanted, header)), [], "headers of packages that are left out")


def configure(folder, packages, *options):
    """Configures a new build, in which pkg-config knows only these packages. Returns CMake's cache."""
    known = folder / "pkgconfig"
    known.mkdir(parents=True)
    for name in packages:
        (known / f"{name}.pc").symlink_to(pathlib.Path(output_of("pkg-config", "--variable=pcfiledir", name).strip(), f"{name}.pc"))

    output_of("cmake", "-G", "Ninja", "-S", SOURCE, "-B", folder, *options,
              env={**os.environ, "PKG_CONFIG_LIBDIR": str(known), "PKG_CONFIG_PATH": ""})
    return (folder / "CMakeCache.txt").read_text()
