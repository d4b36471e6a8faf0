"""tools/release.sh builds the files of a release. Each of them installs outside the checkout and runs a task.

Usage: run.py long_release BUILD_DIR [TEST...]. It releases a copy of the working tree, so uncommitted changes are included. It needs
the npm registry and Debian's mirror. The Debian packages are compiled from the source archive, so their tests cover that too."""

import functools
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
import unittest.mock

from broker import Broker, Skip, contains, equal, main
from toolchains import ROOT, run
from working_tree import commit_working_tree

VERSION = re.findall(r"project\(hillock VERSION ([\d.]+)", (ROOT / "CMakeLists.txt").read_text())[0]
KEPT = tempfile.TemporaryDirectory(prefix="hillock_release_")

PYTHON_TASK = """
import os, signal, threading
import hillock

app = hillock.App("release")

@app.register
def double(number: int) -> int:
    return 2 * number

def produce():
    try:
        print(f"{double.submit(21).result()} {hillock.__file__}\\n", end="", flush=True)  # one write, because the worker logs too
    finally:
        os.kill(os.getpid(), signal.SIGINT)

threading.Thread(target=produce).start()
app.run()
"""

# Node.js loads this before each program.
STOP_TYPESCRIPT_7 = """
const fs = require("node:fs"), program = process.argv[1];
if (fs.existsSync(program ?? "") && fs.realpathSync(program).includes("/@typescript/native/")) {
  fs.writeFileSync(`${__dirname}/stopped`, "");
  process.exit(1);
}
"""

# Runs in the fresh root. Its standard input is a tar file with the packages and the programs.
IN_FRESH_ROOT = """
cd "$(mktemp -d)" && rm -r /hillock && tar -xf -
DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends ./*.deb
ls /usr/share/man/man1/hillock.1.gz /usr/share/bash-completion/completions/hillock /usr/share/zsh/vendor-completions/_hillock
hillock up data >up.log &
timeout 60 sh -c 'until grep "is running" up.log; do sleep 0.1; done'
hillock work upper --exec 'tr a-z A-Z' &
echo "version: $(hillock --version)"
echo "command: $(hillock submit upper --payload hello --wait -o raw)"
echo "gateway: $(curl -sSf -d hello 'http://127.0.0.1:4336/v1/submit/upper?wait=30s' | jq -r .result)"
ls /lib/systemd/system/hillock-outbox@.service && id hillock-outbox
echo "outbox: $(hillock outbox status --database 'host=/nowhere' 2>&1 | grep -om1 /nowhere/.s.PGSQL)"
echo "python: $(python3 task.py)"
for example in submit await; do
    cc /usr/share/doc/hillock/clientlib/examples/$example.c -o $example $(pkg-config --cflags --libs hillock)
done
echo "c: $(./await tcp://127.0.0.1:4333 "$(./submit tcp://127.0.0.1:4333 upper hello)")"
"""


@functools.cache
def clone() -> pathlib.Path:
    return commit_working_tree(pathlib.Path(KEPT.name, "clone"))


@functools.cache
def release_run() -> subprocess.CompletedProcess[str]:
    return subprocess.run([clone() / "tools/release.sh", "out"], cwd=KEPT.name, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def released(name: str = "") -> pathlib.Path:
    """A file of the release. The first call builds them all."""
    if not shutil.which("apt-get"):
        raise Skip("a release can only be built on Debian")
    equal(release_run().returncode, 0, f"release.sh, which ended with:\n{release_run().stdout[-3000:]}\nits exit status")
    return pathlib.Path(KEPT.name, "out", name)


def mistakes_are_refused_before_anything_is_built(scratch: pathlib.Path) -> None:
    def refusal(*args: object) -> str:
        done = subprocess.run([tree / "tools/release.sh", *map(str, args)], capture_output=True, text=True, timeout=60)
        equal((done.returncode, done.stdout), (1, ""), f"release.sh {args}")
        return done.stderr

    # release.sh installs missing packages before it compares the versions. That must not count against the time of a refusal.
    run([ROOT / "tools/setup.sh", "release"], ROOT)

    tree = commit_working_tree(scratch / "tree")
    for args in ["--force"], ["one", "two"], [""]:
        contains(refusal(*args), "Usage: tools/release.sh")
    contains(refusal(scratch), f"{scratch} is not empty")
    contains(refusal(tree / "LICENSE"), "cannot write to the directory")

    chart = tree / "tools/helm/hillock/Chart.yaml"
    chart.write_text(chart.read_text().replace(f'appVersion: "{VERSION}"', 'appVersion: "0.0.1"'))
    contains(refusal(), "uncommitted changes; commit or remove them:\n M tools/helm/hillock/Chart.yaml")
    run(["git", "commit", "-qam", "Change the version of the image"], tree)
    contains(refusal(), f"Chart.yaml has 0.0.1 and {VERSION}, but CMakeLists.txt has {VERSION}")

    shutil.rmtree(tree / ".git")
    contains(refusal(), "is not a git repository")


def the_checksums_cover_every_file(_: pathlib.Path) -> None:
    verified = re.findall(r"(?m)^(.*): OK$", run(["sha256sum", "--check", "--strict", "SHA256SUMS"], released(), {"LC_ALL": "C"}))
    architecture = run(["dpkg", "--print-architecture"], ROOT).strip()
    packages = ["hillock", "hillock-dbgsym", "hillock-outbox", "hillock-outbox-dbgsym", "libhillock0", "libhillock0-dbgsym",
                "libhillock-dev"]
    expected = [f"hillock-{VERSION}{end}" for end in ("-source.tar.gz", "-py3-none-any.whl", ".tar.gz", ".tgz")]
    expected += [f"hillock-chart-{VERSION}.tgz", f"python3-hillock_{VERSION}_all.deb"]
    expected += [f"{package}_{VERSION}_{architecture}.deb" for package in packages]
    equal(sorted(verified), sorted(expected), "the verified files")
    equal(sorted(os.listdir(released())), sorted([*expected, "SHA256SUMS"]), "the files of the release")


def the_source_archive_has_exactly_the_committed_files(_: pathlib.Path) -> None:
    with tarfile.open(released(f"hillock-{VERSION}-source.tar.gz")) as archive:
        packed = {member.name for member in archive if not member.isdir()}
    committed = {f"hillock-{VERSION}/{name}" for name in run(["git", "ls-files", "-z"], clone()).split("\0") if name}
    equal(packed ^ committed, set(), "the files that are only in the archive or only in the commit")


def only_the_relays_package_depends_on_libpq(_: pathlib.Path) -> None:
    fields = [run(["dpkg-deb", "--field", package, "Package", "Depends", "Recommends"], ROOT) for package in released().glob("*.deb")]
    equal([text.split()[1] for text in fields if "libpq" in text], ["hillock-outbox"], "the packages that depend on libpq")


def the_debian_packages_run_tasks_in_a_fresh_root(scratch: pathlib.Path) -> None:
    for package in released().glob("*.deb"):
        shutil.copy(package, scratch)
    (scratch / "task.py").write_text(PYTHON_TASK)
    # The command in the root has no network. This is the only dependency that `setup.sh package` does not install there.
    run(["apt-get", "download", "systemd-standalone-sysusers"], scratch)

    suite = re.findall(r"(?m)^VERSION_CODENAME=(\w+)", pathlib.Path("/etc/os-release").read_text())[0]
    done = subprocess.run([ROOT / "tests/fresh/root.sh", suite, "timeout", "600", "sh", "-ec", IN_FRESH_ROOT],
                          input=subprocess.check_output(["tar", "-cf", "-", *os.listdir(scratch)], cwd=scratch),
                          env=os.environ | {"FRESH_PACKAGES": "package"}, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    output = done.stdout.decode()[-3000:]
    if done.returncode == 77:
        raise Skip(output.strip())
    equal(done.returncode, 0, f"the fresh root, which ended with:\n{output}\nits exit status")
    for line in (f"version: hillock {VERSION} (libhillock {VERSION})", "command: HELLO", "gateway: HELLO", "c: done HELLO",
                 "outbox: /nowhere/.s.PGSQL", "python: 42 /usr/lib/python3/dist-packages/hillock/__init__.py"):
        contains(output, f"\n{line}\n")


def the_wheel_and_the_sdist_run_a_task(scratch: pathlib.Path) -> None:
    files = released(f"hillock-{VERSION}-py3-none-any.whl"), released(f"hillock-{VERSION}.tar.gz")
    broker = Broker(scratch / "data")
    for file in files:
        site = scratch / file.suffix[1:]
        run([sys.executable, "-m", "pip", "install", "--no-index", "--no-cache-dir", "--no-compile", "--target", site, file], scratch)
        output = run(["timeout", "60", sys.executable, "-c", PYTHON_TASK], scratch, {"PYTHONPATH": str(site), "HILLOCK_URL": broker.url})
        contains(output, f"42 {site}/hillock/__init__.py\n")


def install_with_npm_and_run_a_task(source: object, project: pathlib.Path, *options: str) -> None:
    (project / "package.json").write_text("{}\n")
    run(["npm", "install", "--no-audit", "--no-fund", *options, source], project)
    equal([path.name for path in project.glob("node_modules/[!.]*")], ["hillock"], "the installed packages")
    equal(run(["node", "-p", "require('hillock/package.json').version"], project), f"{VERSION}\n", "the installed version")
    equal(run(["node", "-p", "typeof require('hillock/testing').startBroker"], project), "function\n", "hillock/testing in CommonJS")
    run(["node", "-e", "fs.statSync(path.join('node_modules/hillock', require('hillock/package.json').types))"], project)

    readme = (ROOT / "clientlib/node/README.md").read_text()
    (example, shown), = re.findall(r'(?s)```js title="example.mjs"\n(.*?)```.*?```text\n(.*?)```', readme)
    (project / "example.mjs").write_text(example)
    equal(run(["timeout", "60", "node", "example.mjs"], project, {"HILLOCK_URL": Broker(project / "data").url}), shown, "the example")


def the_npm_package_runs_a_task(scratch: pathlib.Path) -> None:
    install_with_npm_and_run_a_task(released(f"hillock-{VERSION}.tgz"), scratch)


def npm_installs_from_a_git_url(scratch: pathlib.Path) -> None:
    """scenarios_wheel.py does the same with pip."""
    install_with_npm_and_run_a_task(f"git+{clone().as_uri()}", scratch, "--allow-git=all")


def npm_installs_from_a_git_url_where_typescript_7_does_not_start(scratch: pathlib.Path) -> None:
    """Node.js 20.9 is such a place."""
    hook = scratch / "hook.cjs"
    hook.write_text(STOP_TYPESCRIPT_7)
    with unittest.mock.patch.dict(os.environ, NODE_OPTIONS=f"--require={hook}"):
        npm_installs_from_a_git_url(scratch)
    equal((scratch / "stopped").exists(), True, "whether the hook has stopped TypeScript 7")


def the_chart_has_the_files_that_the_kubernetes_tests_install(_: pathlib.Path) -> None:
    with tarfile.open(released(f"hillock-chart-{VERSION}.tgz")) as archive:
        packed = {member.name: archive.extractfile(member).read() for member in archive if member.isfile()}
    folder = clone() / "tools/helm"
    source = {str(path.relative_to(folder)): path.read_bytes() for path in folder.glob("hillock/**/*") if path.is_file()}
    equal([name for name in packed | source if packed.get(name) != source.get(name)], [], "the files that differ")


def helm_accepts_the_chart_and_it_names_the_image_of_this_version(scratch: pathlib.Path) -> None:
    if not shutil.which("helm"):
        raise Skip("helm is not installed")
    chart = released(f"hillock-chart-{VERSION}.tgz")
    run(["helm", "lint", "--strict", chart], scratch)
    images = re.findall(r'(?m)^ *image: "(.*)"', run(["helm", "template", "hillock", chart], scratch))
    equal(set(images), {f"localhost/hillock:{VERSION}"}, "the images")


with KEPT:
    main([mistakes_are_refused_before_anything_is_built, npm_installs_from_a_git_url,
          npm_installs_from_a_git_url_where_typescript_7_does_not_start, the_checksums_cover_every_file,
          the_source_archive_has_exactly_the_committed_files, the_wheel_and_the_sdist_run_a_task, the_npm_package_runs_a_task,
          the_chart_has_the_files_that_the_kubernetes_tests_install,
          helm_accepts_the_chart_and_it_names_the_image_of_this_version, only_the_relays_package_depends_on_libpq,
          the_debian_packages_run_tasks_in_a_fresh_root])
