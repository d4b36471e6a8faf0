"""The container image and the compose file under Podman, with its default seccomp profile. Needs root, podman, runc and debootstrap.

The tests run in namespaces and a Podman storage of their own, and `docker` on their PATH is Podman. The image holds the programs of
BUILD_DIR (image.py). Only the last test compiles.

Usage: run.py long_container BUILD_DIR [TEST...]"""

import functools
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from typing import Any

import image
from broker import BUILD, HILLOCK, RUN, WAIT_S, Process, Skip, contains, equal, main, wait_until
from browser import ENTER, Browser

HOME = "/var/lib/hillock"
LOCKED_DOWN = ("--read-only", "--read-only-tmpfs=false", "--cap-drop", "ALL", "--security-opt", "no-new-privileges")
SLOW_S = 4 * WAIT_S


def run(*args: object, status: int | None = 0, timeout: int = SLOW_S, **more: Any) -> str:
    """Standard output and standard error together."""
    done = subprocess.run([str(a) for a in args], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                          timeout=timeout, check=False, **more)
    equal(done.returncode, done.returncode if status is None else status, f"{args}\n{done.stdout[-6000:]}")
    return done.stdout


def slowly(condition: Callable[[], Any], what: str) -> Any:
    """wait_until for conditions that start a process."""
    return wait_until(lambda: condition() or time.sleep(0.3), what, SLOW_S)


class Container:
    def __init__(self, *options: object) -> None:
        self.id = image.output("podman", "run", "-d", *options, "hillock").strip()
        self.starts = 1

    def get(self, field: str) -> str:
        return image.output("podman", "inspect", "--format", f"{{{{{field}}}}}", self.id).strip()

    def log(self) -> str:
        return run("podman", "logs", self.id)

    def ready(self) -> "Container":
        slowly(lambda: self.log().count("Hillock is running") >= self.starts or self.get(".State.Status") != "running", "the greeting")
        equal(self.get(".State.Status"), "running", self.log())
        return self

    def exec(self, *args: str, status: int | None = 0) -> str:
        return run("podman", "exec", self.id, *args, status=status)

    def token(self) -> str:
        """By the command that the latest start has printed."""
        return run("sh", "-c", re.findall(r"podman exec \w+ cat .*", self.log())[-1]).strip()

    def exit_code(self) -> int:
        return int(image.output("podman", "wait", self.id, timeout=SLOW_S))

    def stop(self) -> None:
        """After 10 s Podman kills it, and the exit code is 137."""
        run("podman", "stop", self.id)
        equal(self.exit_code(), 0, self.log())

    def processes(self) -> dict[int, tuple[str, str]]:
        """Name and state by the pid inside."""
        text = self.exec("sh", "-c", "cat /proc/[0-9]*/stat", status=None)
        return {int(pid): (name, state) for pid, name, state in re.findall(r"(?m)^(\d+) \((.*)\) (\w)", text)}

    def kill(self, program: str, number: int) -> None:
        pid = min(pid for pid, (name, _) in self.processes().items() if name == program)
        self.exec("sh", "-c", f"kill -{int(number)} {pid}", status=None)


def readme_commands() -> list[str]:
    return re.search(r"```sh\n(docker build .*?)```", (image.TOP / "README.md").read_text(), re.S)[1].replace("\\\n", "").splitlines()


def the_readme_commands_work(scratch: pathlib.Path) -> None:
    """All but the build, in one shell and without a pause between them."""
    lines = readme_commands()[1:]
    script = "".join(f"echo '<{number}>'\n{line}\n" for number, line in enumerate(lines))
    printed = re.split(r"<\d+>\n", run("bash", "-ec", script, cwd=scratch))[1:]
    promised = [(line.partition("# prints ")[2], text) for line, text in zip(lines, printed) if "# prints " in line]
    equal(len(promised) >= 2, True, "commands that promise an output")
    for shown, text in promised:
        equal(text.strip(), shown, "the output of a README command")
    equal(json.loads(run("podman", "exec", "hillock", "hillock", "stats", "-o", "json"))["io_backend_epoll"], 1, "the fallback")


def it_runs_locked_down_under_any_uid_and_keeps_its_state(scratch: pathlib.Path) -> None:
    bound = scratch / "bound"
    bound.mkdir()
    os.chown(bound, 4242, 4242)
    # Podman gives a new volume to the container's user. Docker copies owner and mode from the image, and so does this.
    as_docker = scratch / "as docker"
    as_docker.mkdir()
    mode, uid, gid = image.output("podman", "run", "--rm", "--image-volume=ignore", "hillock", "stat", "-c", "%a %u %g", HOME).split()
    os.chown(as_docker, int(uid), int(gid))
    as_docker.chmod(int(mode, 8))
    for volume, user, uid in (("named", (), "10001"), (as_docker, ("--user", "1000650000:0"), "1000650000"),
                              (bound, ("--user", "4242:4242"), "4242")):
        options = (*LOCKED_DOWN, "--memory", "128m", "--memory-swap", "128m", "-v", f"{volume}:{HOME}", *user)
        first = Container(*options).ready()
        equal(first.exec("id", "-u").strip(), uid, "the user")
        run("podman", "healthcheck", "run", first.id)
        token = first.token()
        first.exec("hillock", "submit", "t.Kept", "--payload", "before the restart")
        first.stop()
        second = Container(*options).ready()
        equal((second.token(), token in first.log() + second.log()), (token, False), "the token, and whether it was logged")
        run("podman", "exec", "-d", second.id, "hillock", "work", "t.Kept", "--exec", f"cat >{HOME}/seen")
        slowly(lambda: second.exec("cat", f"{HOME}/seen", status=None) == "before the restart", "the task")
        second.stop()


def a_volume_that_it_cannot_write_is_a_clear_error(scratch: pathlib.Path) -> None:
    denied = f"uid 10001 cannot write to {HOME}"
    for mode, suffix, cause in (0o755, "", denied), (0o700, "", denied), (0o777, ":ro", "read-only"):
        scratch.chmod(mode)
        contains(run("podman", "run", "--rm", "-v", f"{scratch}:{HOME}{suffix}", "hillock", status=1), cause)
    Container("-v", f"{scratch}:{HOME}").ready().stop()
    contains(run("podman", "run", "--rm", "--user", "4242", "-v", f"{scratch}:{HOME}", "hillock", status=1),
             f"4242 cannot write to {HOME}/data")


def clients_on_the_host_need_the_token(scratch: pathlib.Path) -> None:
    secret = scratch / "secret"
    secret.write_text("the-token-from-a-secret-file\n")
    c = Container("-p", "127.0.0.1:14333:4333", "-p", "127.0.0.1:18080:4336", "-v", f"{secret}:/run/secrets/token:ro",
                  "-e", "HILLOCKD_ADMIN_TOKEN_FILE=/run/secrets/token", "-e", "HILLOCKD_SEGMENT_SIZE=24MiB").ready()
    equal(c.token(), secret.read_text().strip(), "the token")
    anonymous = os.environ | {"HILLOCK_URL": "tcp://127.0.0.1:14333", "PYTHONPATH": str(image.TOP / "clientlib/python")}
    known = anonymous | {"HILLOCK_TOKEN": c.token()}
    contains(run(HILLOCK, "stats", env=anonymous, status=5), "PERMISSION")
    contains(run("curl", "-sw", "%{http_code}", "127.0.0.1:18080/v1/queues"), "401")
    equal(json.loads(run(HILLOCK, "stats", "-o", "json", env=known))["log_segment_size_bytes"], 24 << 20, "the setting")
    serving, *others = re.findall(r"```python\n(.*?)```", (image.TOP / "README.md").read_text(), re.S)
    worker = Process([sys.executable, "-c", serving], env=known)
    worker.wait_for(" serves ")
    run(sys.executable, "-c", "".join(others), env=known)
    equal(worker.end(signal.SIGINT), 0, worker.text)


def example_with(word: str) -> str:
    page = (image.TOP / "docs/operate/containers.md").read_text()
    return next(text for text in re.findall(r"```sh\n(.*?)```", page, re.S) if word in text)


def the_example_without_a_gateway_works(scratch: pathlib.Path) -> None:
    (scratch / "token").write_text("the-token-of-a-lone-broker\n")
    run("sh", "-c", example_with("hillockd --data"), cwd=scratch)
    run(HILLOCK, "stats", "--token-file", scratch / "token", "--timeout", f"{SLOW_S}s")
    run("podman", "exec", "hillock", "hillock", "stats")
    run("podman", "healthcheck", "run", "hillock")
    run("podman", "stop", "hillock")
    equal(image.output("podman", "wait", "hillock").strip(), "0", "the exit code")


def the_tls_example_works(scratch: pathlib.Path) -> None:
    (scratch / "tls").mkdir()
    cert, key = scratch / "tls/node.pem", scratch / "tls/node.key"
    run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=localhost",
        "-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE", "-keyout", key, "-out", cert)
    os.chown(key, 10001, 10001)
    run("sh", "-c", example_with("--https-cert"), cwd=scratch)
    slowly(lambda: "https://127.0.0.1:4336" in run("podman", "logs", "hillock"), "the greeting")
    token = run("podman", "exec", "hillock", "cat", f"{HOME}/admin.token").strip()
    run("podman", "kill", "-s", "HUP", "hillock")
    run(HILLOCK, "stats", "-s", "tls://127.0.0.1:4334", "--tls-ca", cert, env=os.environ | {"HILLOCK_TOKEN": token})
    contains(run("curl", "-fsS", "--cacert", cert, "--oauth2-bearer", token, "https://127.0.0.1:4336/v1/login"), "admin")
    run("podman", "healthcheck", "run", "hillock")
    equal("tcp://" in run("podman", "logs", "hillock"), False, "an address without TLS")


def the_console_works_under_any_name_and_port(scratch: pathlib.Path) -> None:
    c = Container("-p", "127.0.0.1:18080:4336").ready()

    # Chromium aborts its requests when the machine gets an address, and the container's interfaces get theirs with a delay.
    slowly(lambda: not run("ip", "-6", "address", "show", "tentative"), "the addresses of the container's network")

    with Browser(scratch, names=("localhost", "some-server.example")) as browser:
        for number, host in enumerate(("localhost", "127.0.0.1", "some-server.example")):
            browser.open(f"http://{host}:18080/#/access")
            browser.fill(token=c.token() + ENTER)
            browser.press("New principal…")
            browser.fill(name=f"user{number}")
            browser.press("Create")
            slowly(lambda: f"user{number}" in c.exec("hillock", "principal", "ls"), "the change made in the console")
            browser.send("/url", url="about:blank")
            browser.open(f"http://{host}:18080/#/queues")  # the cookie is still there
            c.exec("hillock", "submit", f"t.Live{number}", "--payload", "x")
            browser.sees(f"t.Live{number}")


def process_1_reaps_stops_and_reports(scratch: pathlib.Path) -> None:
    c = Container().ready()
    c.exec("sh", "-c", "setsid sleep 600 >/dev/null 2>&1 &")
    slowly(lambda: ("sleep", "S") in c.processes().values(), "an orphan")
    c.kill("sleep", signal.SIGKILL)
    slowly(lambda: "sleep" not in [name for name, _ in c.processes().values()], "the orphan's removal")
    c.kill("hillockd", signal.SIGSTOP)
    contains(run("podman", "healthcheck", "run", c.id, status=1), "unhealthy")
    c.stop()
    for program, name in ("hillockd", "broker"), ("hillock-gateway", "gateway"):
        run("podman", "start", c.id)
        c.starts += 1
        c.ready().kill(program, signal.SIGKILL)
        equal(c.exit_code(), 137, c.log())
        contains(c.log(), f"the {name} was killed by signal 9")


def it_refuses_work_rather_than_exceed_128_mib(scratch: pathlib.Path) -> None:
    c = Container(*LOCKED_DOWN, "--memory", "128m", "--memory-swap", "128m", "-p", "127.0.0.1:4333:4333").ready()
    env = os.environ | {"HILLOCK_TOKEN": c.token()}
    run(HILLOCK, "bench", "task", "--count", "200k", env=env)
    flood = run("sh", "-c", 'seq 3000000 | "$0" submit t.Later --lines --delay 1h 2>&1 >/dev/null | head -n 3', HILLOCK, env=env)
    contains(flood, "RESOURCE_EXHAUSTED")
    c.stop()
    run("podman", "start", c.id)
    c.starts += 1
    contains(c.ready().exec("hillock", "queue", "ls"), "t.Later")


def the_image_has_what_the_programs_need(scratch: pathlib.Path) -> None:
    c = Container("-e", "HILLOCKD_LOG_FORMAT=json").ready()
    c.exec("hillock", "schedule", "add", "daily", "--type", "t.Daily", "--cron", "0 9 * * *", "--timezone", "Asia/Kathmandu")
    contains(c.exec("head", "-n", "1", "/etc/ssl/certs/ca-certificates.crt"), "BEGIN CERTIFICATE")
    contains(c.exec("hillockd", "--version"), c.get('index .Config.Labels "org.opencontainers.image.version"'))
    c.stop()
    contains(" ".join(json.loads(line)["message"] for line in c.log().splitlines()), f"cat {HOME}/admin.token")


def the_compose_file_runs_a_broker_and_a_worker(scratch: pathlib.Path) -> None:
    if not shutil.which("docker-compose") or run("docker-compose", "version", "--short").startswith("1."):
        raise Skip("it needs docker-compose 2 or later, and Debian 12 has version 1")
    Process(["podman", "system", "service", "--time", "0", f"unix://{scratch}/podman.sock"])
    wait_until((scratch / "podman.sock").exists, "Podman's socket")
    env = os.environ | {"DOCKER_HOST": f"unix://{scratch}/podman.sock", "DOCKER_CONFIG": str(scratch)}
    compose = ("docker-compose", "-f", image.TOP / "tools/container/compose.yaml")
    for task in 1, 2:  # the second round finds both volumes filled
        up = Process([*compose, "up", "-d", "--no-build"], env=env)

        def check_health() -> bool:
            """Podman leaves the schedule of health checks to systemd."""
            run("podman", "healthcheck", "run", "hillock-broker-1", status=None)
            return up.process.poll() is not None
        slowly(check_health, "the end of docker-compose up")
        equal(up.end(), 0, up.text)
        contains(run(*compose, "exec", "-T", "broker", "hillock", "submit", "demo.v1.Upper", "--payload", "hello", "--wait", env=env),
                 "HELLO")
        tokens = json.loads(run("podman", "exec", "hillock-broker-1", "hillock", "token", "ls", "-o", "json"))
        equal(sorted(row["principal"] for row in tokens), ["admin", "worker"], f"tokens in round {task}")
        run(*compose, "down", env=env)


def the_readme_builds_the_image_from_source(scratch: pathlib.Path) -> None:
    """On a debootstrap root under the name of the default base image, and from the files that git knows. Only apt uses the network."""
    names = run("git", "ls-files", cwd=image.TOP).splitlines()
    base, suite = re.search(r"ARG BASE=(.*:(\w+)-slim)", image.DOCKERFILE.read_text()).groups()
    outside = int(os.environ["OUTER_NETWORK_FD"])
    online = functools.partial(run, "nsenter", f"--net=/proc/self/fd/{outside}", pass_fds=[outside], timeout=None)
    root = online(sys.executable, "-c", f"import image; print(image.base({suite!r}))", cwd=image.TOP / "tests/e2e").strip()
    run("podman", "import", root, base)
    for name in names:
        (scratch / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(image.TOP / name, scratch / name, follow_symlinks=False)
    run("podman", "rmi", "hillock")
    # The compiler runs in a cgroup of its own, where nice has no effect. 440 is the weight of four processes at nice 10.
    build = readme_commands()[0].replace("docker build", "docker build --network host --cpu-shares 440")
    online("nice", "-n", "15", "sh", "-c", build, cwd=scratch)
    the_readme_commands_work(scratch)
    run("podman", "healthcheck", "run", "hillock")
    the_image_has_what_the_programs_need(scratch)


def with_cleanup(test: Callable[[pathlib.Path], None]) -> Callable[[pathlib.Path], None]:
    @functools.wraps(test)
    def cleaned(scratch: pathlib.Path) -> None:
        try:
            test(scratch)
        finally:
            run("podman", "rm", "--all", "--force", "--time", "0")
            run("podman", "volume", "rm", "--all")
    return cleaned


def inside(folder: pathlib.Path) -> None:
    for shared in "/run", "/dev/shm":  # Podman keeps locks and network state there
        run("mount", "-t", "tmpfs", "tmpfs", shared)
    run("ip", "link", "set", "lo", "up")
    (folder / "bin").mkdir()
    (folder / "bin/docker").symlink_to(shutil.which("podman"))
    os.environ.update(image.podman_env(folder), PATH=f"{folder}/bin:{os.environ['PATH']}", BUILDAH_FORMAT="docker", no_proxy="*")
    run("podman", "load", "-i", folder / "image.tar")
    main([with_cleanup(test) for test in (
        the_readme_commands_work, it_runs_locked_down_under_any_uid_and_keeps_its_state, a_volume_that_it_cannot_write_is_a_clear_error,
        clients_on_the_host_need_the_token, the_example_without_a_gateway_works, the_tls_example_works,
        the_console_works_under_any_name_and_port,
        process_1_reaps_stops_and_reports, it_refuses_work_rather_than_exceed_128_mib, the_image_has_what_the_programs_need,
        the_compose_file_runs_a_broker_and_a_worker, the_readme_builds_the_image_from_source)])


def outside() -> int:
    with tempfile.TemporaryDirectory(prefix="hillock_podman_") as folder, open("/proc/self/ns/net") as network:
        try:
            image.need("podman", "runc", "ip", "iptables", "curl", "nsenter")
            image.archive(BUILD, "localhost/hillock:latest", pathlib.Path(folder, "image.tar"))
        except image.Unavailable as why:
            print(f"skipped: {why}")
            return 77
        # The shell stays as process 1 and reaps. Whatever the tests leave running ends with it.
        return subprocess.run(["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc",
                               "sh", "-c", '"$@"; exit $?', "sh", sys.executable, RUN, "long_container", BUILD.resolve(), *sys.argv[2:]],
                              env=os.environ | {"PODMAN_FOLDER": folder, "OUTER_NETWORK_FD": str(network.fileno())},
                              pass_fds=[network.fileno()], check=False).returncode


if "PODMAN_FOLDER" in os.environ:
    inside(pathlib.Path(os.environ["PODMAN_FOLDER"]))
sys.exit(outside())
