"""A checkout and a build directory in which a release's scenarios find the new product where they expect their own.

1. Each file of the checkout is a copy from one side, and `belongs_to_scenarios` alone decides which. There are no links, because the
   scenarios resolve their own paths to find the libraries.
2. The build directory has copies of the new programs and of the new C library. Everything else in it is made from the release's tests.
3. Each of the two is made again as a whole if one of its inputs has changed, and never while a comparison uses it. The folder of the
   TypeScript library counts as a third part, because it takes long to compile."""

import concurrent.futures
import contextlib
import fcntl
import fnmatch
import hashlib
import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess
from collections.abc import Callable, Iterable, Iterator

from release import ROOT, Driver, Refusal, Release, drivers_of, locked, output_of

# Tests, the pages and examples that they run, and the schemas from which the tests' own client learns the protocol.
SCENARIO_FILES = ("tests/*", "fuzz/*", "docs/*", "README.md", "wire/schema/*.fbs", "clientlib/examples/*", "clientlib/node/test/*",
                  "clientlib/go/README.md", "clientlib/go/*_test.go", "clientlib/go/internal/interpreter/*",
                  "clientlib/go/internal/tableworker/*")
# The library's build also compiles its folder `test`. One type error there would stop every scenario that uses TypeScript.
NODE_TESTS_IN_RELEASE, NODE_TESTS_IN_WORKSPACE = "clientlib/node/test/", "clientlib/node/released_test/"
NODE = "clientlib/node/"
COMPILER_ERRORS = "compiler_errors.json"


def belongs_to_scenarios(name: str) -> bool:
    return any(fnmatch.fnmatchcase(name, pattern) for pattern in SCENARIO_FILES)


def place_in_workspace(name: str) -> str:
    return name.replace(NODE_TESTS_IN_RELEASE, NODE_TESTS_IN_WORKSPACE, 1)


def mixed_files(released: dict[str, pathlib.Path], new: dict[str, pathlib.Path]) -> dict[str, pathlib.Path]:
    """The origin of each file of the workspace's checkout."""
    return ({place_in_workspace(name): path for name, path in released.items() if belongs_to_scenarios(name)} |
            {name: path for name, path in new.items() if not belongs_to_scenarios(name)})


def listed_files(folder: pathlib.Path, *git_arguments: str) -> dict[str, pathlib.Path]:
    return {name: folder / name for name in output_of("git", *git_arguments).split("\0") if (folder / name).is_file()}


def fingerprint(paths: Iterable[pathlib.Path]) -> str:
    """This file and release.py count too, because they decide what is made."""
    here = pathlib.Path(__file__)
    digest = hashlib.sha256()
    for path in sorted({*paths, here, here.with_name("release.py")}):
        status = path.stat()
        digest.update(f"{path} {status.st_size} {status.st_mtime_ns} {status.st_ctime_ns}\n".encode())
    return digest.hexdigest()


def copy_files(origins: dict[str, pathlib.Path], folder: pathlib.Path) -> None:
    for name, origin in origins.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(origin, folder / name)


def remove(path: pathlib.Path, keep: pathlib.Path) -> None:
    if path.is_dir() and path in keep.parents:
        for child in set(path.iterdir()) - {keep}:
            remove(child, keep)
    elif path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)


class Workspace:
    def __init__(self, release: Release, new_build: pathlib.Path) -> None:
        self.release, self.new_build = release, new_build.resolve()
        self.folder = release.folder / f"with-{hashlib.sha256(bytes(self.new_build)).hexdigest()[:8]}"
        self.tree, self.build = self.folder / "tree", self.folder / "build"

        for name in "CMakeCache.txt", "compile_commands.json", "hillockd", "hillock", "clientlib/libhillock.so":
            if not (self.new_build / name).exists():
                raise Refusal(f"{self.new_build / name} does not exist; build it first")
        self.settings = dict(re.findall(r"(?m)^(\w+):\w+=(.*)$", (self.new_build / "CMakeCache.txt").read_text()))
        if self.settings.get("HILLOCK_SANITIZE"):
            raise Refusal(f"{self.new_build} has sanitizers; compare a build of the preset release")

    def translate(self, text: str) -> str:
        """Replaces the paths in a test's command or environment."""
        return text.replace(str(self.release.source), str(self.tree)).replace(str(self.release.build), str(self.build))

    @contextlib.contextmanager
    def in_use(self) -> Iterator[None]:
        """Brings the workspace up to date. Any number of processes may then use it, and one that has to change it waits for them."""
        self.folder.mkdir(exist_ok=True)
        with (self.folder / "use.lock").open("w") as users:
            # With one lock, a process that waits to prepare would go on waiting while the one before it runs its scenarios.
            with locked(self.folder / "prepare.lock"):
                self.prepare(lambda: fcntl.flock(users, fcntl.LOCK_EX))
                fcntl.flock(users, fcntl.LOCK_SH)
            yield

    def prepare(self, wait_for_users: Callable[[], None]) -> None:
        sources = mixed_files(listed_files(self.release.source, "ls-tree", "-rz", "--name-only", self.release.commit),
                              listed_files(ROOT, "ls-files", "-z", "--cached", "--others", "--exclude-standard"))
        node = {name: path for name, path in sources.items() if name.startswith(NODE)}
        others = {name: path for name, path in sources.items() if name not in node}
        products = self.product_files()
        c_sources = [path for path in sources.values() if path.suffix in (".c", ".h", ".def")]

        parts: list[tuple[pathlib.Path, Iterable[pathlib.Path], Callable[[], None]]] = [
            (self.tree, others.values(), lambda: self.make_tree(others)),
            (self.tree / NODE, node.values(), lambda: copy_files(node, self.tree)),
            (self.build, [*products.values(), *c_sources], lambda: self.make_build(products))]
        for folder, inputs, make in parts:
            stamp, state = self.folder / f"{folder.name}.sha256", fingerprint(inputs)
            is_current = stamp.exists() and stamp.read_text() == state and (folder.exists() or not inputs)
            if is_current:
                continue

            wait_for_users()
            stamp.unlink(missing_ok=True)
            remove(folder, keep=self.tree / NODE)
            make()
            stamp.write_text(state)

    def product_files(self) -> dict[str, pathlib.Path]:
        programs = [path for path in self.new_build.iterdir() if os.access(path, os.X_OK)]
        others = [path for pattern in ("CMakeCache.txt", "clientlib/libhillock.*", "clientlib/include/*", "tools/*hillock*")
                  for path in self.new_build.glob(pattern)]
        return {str(path.relative_to(self.new_build)): path for path in programs + others if path.is_file()}

    def make_tree(self, sources: dict[str, pathlib.Path]) -> None:
        copy_files(sources, self.tree)

        # Some scenarios build still earlier releases from their commits. An empty repository that borrows our objects lets them.
        objects = output_of("git", "rev-parse", "--path-format=absolute", "--git-path", "objects")
        output_of("env", "-u", "GIT_DIR", "git", "init", "--quiet", folder=self.tree)
        (self.tree / ".git/objects/info/alternates").write_text(objects)

    def make_build(self, products: dict[str, pathlib.Path]) -> None:
        copy_files(products, self.build)
        for folder in self.release.test_data():
            shutil.copytree(folder, self.build / folder.relative_to(self.release.build))

        drivers = drivers_of(self.release.build)
        with concurrent.futures.ThreadPoolExecutor(len(os.sched_getaffinity(0))) as threads:
            errors = dict(zip((pathlib.PurePath(driver.path).name for driver in drivers), threads.map(self.compile, drivers)))
        (self.build / COMPILER_ERRORS).write_text(json.dumps(errors))

    def compile(self, driver: Driver) -> str:
        """Returns the compiler's errors. Warnings do not count, because a later header may add some."""
        program = (self.build / driver.path).resolve()
        if not program.is_relative_to(self.build.resolve()):
            raise Refusal(f"the release's program {driver.path} lies outside its build directory")

        library = self.build / "clientlib"
        command = [self.settings["CMAKE_C_COMPILER"], "-std=gnu11", "-O1", "-D_GNU_SOURCE", "-pthread", f"-I{self.tree}",
                   f"-I{library}/include", "-Werror=implicit-function-declaration", "-Werror=incompatible-pointer-types",
                   "-Werror=int-conversion", "-o", str(program), *driver.sources]
        if driver.is_module:
            command += ["-shared", "-fPIC", "-ldl"]
        if driver.uses_library:
            command += [f"-L{library}", f"-Wl,-rpath,{library}", "-lhillock"]
        if driver.uses_codec:
            command += self.codec_objects()

        done = subprocess.run([*command, "-lm"], cwd=self.tree, capture_output=True, text=True, check=False)
        return (done.stderr or f"the compiler ended with status {done.returncode}") if done.returncode else ""

    def codec_objects(self) -> list[str]:
        """The library exports none of the codec. The build's list is asked, because its folder can keep objects of deleted sources."""
        commands = [shlex.split(entry["command"]) for entry in json.loads((self.new_build / "compile_commands.json").read_text())]
        objects = [words[words.index("-o") + 1] for words in commands]
        return [str(self.new_build / name) for name in objects if "/hillock_wire.dir/" in name]
