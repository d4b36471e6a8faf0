#!/usr/bin/env python3
"""The container image for tests, made without a registry and without compiling.

Podman builds the `runtime` stage of tools/container/Dockerfile on a debootstrap root of this machine's Debian release. One more layer holds
the programs of a build directory. The root and the stage are kept in HILLOCK_CACHE (default: ~/.cache/hillock).

Usage: image.py BUILD_DIR NAME OUT.tar    writes an archive for `podman load` or `ctr images import`; exit 77 where it cannot"""

import contextlib
import fcntl
import hashlib
import io
import json
import os
import pathlib
import platform
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Iterator
from typing import Any

TOP = pathlib.Path(__file__).resolve().parents[2]
DOCKERFILE = TOP / "tools/container/Dockerfile"
CACHE = pathlib.Path(os.environ.get("HILLOCK_CACHE") or
                     pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache") / "hillock") / "image"
PROGRAMS = {"hillockd": "sbin", "hillock": "bin", "hillock-gateway": "bin", "hillock-outbox": "bin"}


class Unavailable(Exception):
    """This machine cannot make or run the image."""


def need(*programs: str) -> None:
    if os.geteuid() != 0:
        raise Unavailable("this needs root")
    for program in programs:
        if not shutil.which(program):
            raise Unavailable(f"{program} is not installed")


def output(*args: object, **more: Any) -> str:
    done = subprocess.run([str(a) for a in args], stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False, **more)
    if done.returncode != 0:
        raise RuntimeError(f"{' '.join(map(str, args))}: exit {done.returncode}\n{done.stdout[-3000:]}{done.stderr[-3000:]}")
    return done.stdout


@contextlib.contextmanager
def locked(name: str) -> Iterator[None]:
    CACHE.mkdir(parents=True, exist_ok=True)
    with open(CACHE / f"{name}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def host_suite() -> str:
    return platform.freedesktop_os_release().get("VERSION_CODENAME", "none")


def apt_sources(suite: str) -> list[list[str]]:
    """URI, suite and component of this machine's Debian sources, without backports, for the given release."""
    here = host_suite()
    lines = output("apt-get", "indextargets", "--format", "$(REPO_URI) $(RELEASE) $(COMPONENT)", "Created-By: Packages").splitlines()
    rows = [row for row in map(str.split, sorted(set(lines))) if len(row) == 3 and row[1].startswith(here) and "backports" not in row[1]]
    return [[uri, release.replace(here, suite), component] for uri, release, component in rows]


def base(suite: str) -> pathlib.Path:
    """A tar file that stands in for Debian's slim image: a minimal root without package lists."""
    need("debootstrap", "apt-get", "unshare")
    path = CACHE / f"base-{suite}.tar"
    with locked(path.stem), tempfile.TemporaryDirectory(dir=CACHE) as scratch:
        if path.exists():
            return path
        top, sources = pathlib.Path(scratch, "root"), apt_sources(suite)
        mirror = next((uri for uri, release, component in sources if (release, component) == (suite, "main")), None)
        if not mirror:
            raise Unavailable("apt knows no mirror of Debian (apt-get update?)")
        try:
            output("unshare", "--mount", "debootstrap", "--variant=minbase", suite, top, mirror)
        except RuntimeError as error:
            raise Unavailable(f"debootstrap got no {suite}: {str(error).splitlines()[-1]}") from None
        (top / "etc/apt/sources.list").write_text("".join(f"deb {' '.join(row)}\n" for row in sources))
        access = [line for line in output("apt-config", "dump").splitlines() if line.startswith(("Acquire::Check-", "Acquire::http"))]
        (top / "etc/apt/apt.conf.d/99outside").write_text("\n".join([*access, 'Acquire::Languages "none";\n']))
        (top / "etc/dpkg/dpkg.cfg.d/fast").write_text("force-unsafe-io\n")
        left_out = [f"--exclude=./{folder}/*" for folder in
                    ("var/cache/apt", "var/lib/apt/lists", "usr/share/doc", "usr/share/info", "usr/share/locale", "usr/share/man")]
        output("tar", "-C", top, *left_out, "-cf", f"{scratch}/new.tar", ".")
        return pathlib.Path(scratch, "new.tar").rename(path)


def podman_env(folder: pathlib.Path) -> dict[str, str]:
    """The environment of a Podman that keeps all its state in this folder and contacts no registry. Its seccomp profile is the default."""
    need("podman", "runc")
    files = {
        "CONTAINERS_STORAGE_CONF": f'[storage]\ndriver = "overlay"\ngraphroot = "{folder}/storage"\nrunroot = "{folder}/run"\n',
        "CONTAINERS_REGISTRIES_CONF": '[[registry]]\nlocation = "docker.io"\nblocked = true\n',
        # Podman's default limits are above what a test machine that is itself a container may grant.
        "CONTAINERS_CONF": '[containers]\nlog_driver = "k8s-file"\ndefault_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]\n'
                           f'[network]\nnetwork_config_dir = "{folder}/networks"\n'
                           f'[engine]\nruntime = "runc"\ncgroup_manager = "cgroupfs"\nevents_logger = "file"\ntmp_dir = "{folder}/tmp"\n',
    }
    (folder / "networks").mkdir(parents=True, exist_ok=True)
    for name, text in files.items():
        (folder / name).write_text(text)
    return os.environ | {name: str(folder / name) for name in files}


def runtime() -> pathlib.Path:
    """A docker-archive of the Dockerfile's `runtime` stage, for programs that were built on this machine."""
    suite = host_suite()
    recipe = DOCKERFILE.read_text().partition(" AS runtime\n")[2] + (TOP / "tools/setup.sh").read_text()
    key = hashlib.sha256(re.sub(r"(?m)^#.*\n", "", recipe).encode()).hexdigest()[:12]
    path = CACHE / f"runtime-{suite}-{key}.tar"
    if path.exists():
        return path
    start = base(suite)
    with locked("runtime"), tempfile.TemporaryDirectory(prefix="hillock_image_") as scratch:
        if path.exists():
            return path
        env = podman_env(pathlib.Path(scratch))
        podman = ("unshare", "--mount", "podman")  # its mounts end with it
        try:
            output(*podman, "import", start, "localhost/base", env=env)
            output(*podman, "run", "--rm", "--network", "none", "localhost/base", "/bin/true", env=env)
        except RuntimeError as error:
            raise Unavailable(f"Podman runs no container here: {str(error).splitlines()[-1]}") from None
        output(*podman, "build", "--format", "docker", "--network", "host", "--layers=false", "--build-arg", "BASE=localhost/base",
               "--target", "runtime", "-t", "localhost/runtime", "-f", DOCKERFILE, TOP, env=env)
        fresh = path.with_suffix(".new")
        fresh.unlink(missing_ok=True)
        output(*podman, "save", "-o", fresh, "localhost/runtime", env=env)
        for old in sorted(CACHE.glob("runtime-*.tar"), key=os.path.getmtime)[:-3]:
            old.unlink()
        return fresh.rename(path)


def described(files: tarfile.TarFile) -> tuple[list[str], Any]:
    """The names of an archive's layers, and its image configuration."""
    manifest = json.load(files.extractfile("manifest.json"))[0]
    return manifest["Layers"], json.load(files.extractfile(manifest["Config"]))


def config() -> Any:
    """User, Env, Cmd and so on, as the Dockerfile sets them."""
    with tarfile.open(runtime()) as files:
        return described(files)[1]["config"]


def programs_layer(build: pathlib.Path) -> bytes:
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w") as files:
        for name, folder in PROGRAMS.items():
            add(files, f"usr/local/{folder}/{name}", pathlib.Path(build, name).read_bytes(), 0o755)
    return layer.getvalue()


def add(files: tarfile.TarFile, name: str, data: bytes, mode: int = 0o644) -> None:
    entry = tarfile.TarInfo(name)
    entry.size, entry.mode = len(data), mode
    files.addfile(entry, io.BytesIO(data))


def archive(build: pathlib.Path, name: str, path: pathlib.Path) -> pathlib.Path:
    """Writes the whole image as a docker-archive. The name includes its tag."""
    layer = programs_layer(build)
    with tarfile.open(runtime()) as stage, tarfile.open(path, "w") as files:
        layers, image = described(stage)
        for one in layers:
            files.addfile(stage.getmember(one), stage.extractfile(one))
        add(files, "programs.tar", layer)
        image["rootfs"]["diff_ids"].append(f"sha256:{hashlib.sha256(layer).hexdigest()}")
        image["history"].append({"created": image["created"], "created_by": "tests/e2e/image.py"})
        add(files, "config.json", json.dumps(image).encode())
        manifest = {"Config": "config.json", "RepoTags": [name], "Layers": [*layers, "programs.tar"]}
        add(files, "manifest.json", json.dumps([manifest]).encode())
    return path


def root(build: pathlib.Path, destination: pathlib.Path) -> pathlib.Path:
    """Unpacks the image's file system."""
    destination = pathlib.Path(destination)
    destination.mkdir(parents=True, exist_ok=True)
    with tarfile.open(runtime()) as stage:
        layers = [stage.extractfile(one).read() for one in described(stage)[0]]
    for layer in [*layers, programs_layer(build)]:
        subprocess.run(["tar", "-C", destination, "--numeric-owner", "--exclude=.wh.*", "-xf", "-"], input=layer, check=True)
    return destination


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    try:
        archive(pathlib.Path(sys.argv[1]), sys.argv[2], pathlib.Path(sys.argv[3]))
    except Unavailable as why:
        print(f"skipped: {why}", file=sys.stderr)
        sys.exit(77)
