"""Follows the steps of pages in docs/operate word for word. Only ports, listening addresses and system paths are replaced.

Usage: run.py scenarios_operate_pages BUILD_DIR [TEST...]."""

import os
import pathlib
import re
import signal
import socket
import textwrap

from broker import BUILD, Broker, Process, Skip, contains, equal, main

PAGES = pathlib.Path(__file__).resolve().parents[3] / "docs/operate"


def blocks(page: str, heading: str, language: str = "sh") -> list[str]:
    """The code blocks between a second-level heading and the next one."""
    section = (PAGES / page).read_text().split(f"\n## {heading}\n", 1)[1].split("\n## ", 1)[0]
    return [textwrap.dedent(block) for block in re.findall(rf"```{language}\n(.*?) *```", section, re.S)]


def run(scratch: pathlib.Path, script: str, replaced: dict[str, str], **variables: str) -> str:
    """Runs the script in one shell, which stops at the first failure. Returns its standard output and standard error."""
    for old, new in replaced.items():
        script = script.replace(old, new)
    inherited = {name: value for name, value in os.environ.items() if name == "HILLOCKD_IO_BACKEND"}
    environment = inherited | {"PATH": f"{BUILD}:{os.environ['PATH']}", "HOME": str(scratch), **variables}
    shell = Process(["bash", "-e", "-c", "exec 2>&1; trap 'kill $(jobs -p) 2>&- || true; wait' EXIT\n" + script],
                    cwd=scratch, env=environment)
    status = shell.end()
    equal(status, 0, f"exit status after:\n{shell.output()}\n")
    return shell.output()


def listening(port: int) -> str:
    return f"for _ in $(seq 1500); do (: </dev/tcp/127.0.0.1/{port}) 2>&- && break; sleep 0.02; done\n"


def a_newcomer_secures_a_broker_and_adds_client_certificates(scratch: pathlib.Path) -> None:
    if re.search(r"(?m)^HILLOCK_(CLIENT_)?TLS:BOOL=OFF", (BUILD / "CMakeCache.txt").read_text()):
        raise Skip("needs a build with TLS")
    with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as two:
        plain, tls = one.getsockname()[1], two.getsockname()[1]
    start, admin, worker, certificate, by_hand, _with_systemd, client, refused = blocks("authentication.md", "Steps")
    sign, principal = blocks("tls.md", "Client certificates")
    trust, = blocks("tls.md", "Client certificates", "ini")
    with_certificate, = blocks("tls.md", "Clients")
    script = "".join([
        start.replace("hillockd", f"hillockd --listen tcp://127.0.0.1:{plain}"), listening(plain), admin, worker, certificate,
        by_hand, listening(tls), client, f"if {refused.strip()}; then exit 1; fi\n",
        "export HILLOCK_TOKEN_FILE=ops.token\n", sign, principal, f"cat >> hillockd.conf <<END\n{trust}END\n",
        "kill $!; wait $!; hillockd --data data --config hillockd.conf &\n", listening(tls),
        "unset HILLOCK_TOKEN_FILE\n", with_certificate])
    output = run(scratch, script, {"0.0.0.0:4334": f"127.0.0.1:{tls}", ":4334": f":{tls}", ":4333": f":{plain}",
                                   "tls://broker.example": f"tls://localhost:{tls}", "/etc/hillock/tls": str(scratch)},
                 HILLOCK_URL=f"tcp://127.0.0.1:{plain}")
    contains(output, "(PERMISSION)")
    contains(output.rsplit("ready: listening", 1)[1], "demo.v1.Hello")
    equal((scratch / "ops.token").stat().st_mode & 0o777, 0o600, "mode of the token file")


def a_backup_of_a_running_broker_is_restored(scratch: pathlib.Path) -> None:
    paths = {"/var/lib/hillock": str(scratch / "data"), "/srv/backup": str(scratch / "backups")}
    broker = Broker(scratch / "data")
    broker.run("submit", "demo.v1.Before", "--payload", "x")
    run(scratch, *blocks("backup.md", "Make a backup"), paths)
    broker.run("submit", "demo.v1.After", "--payload", "x")
    broker.end(signal.SIGTERM)
    run(scratch, *blocks("backup.md", "Restore a backup"), paths)
    queues = Broker(scratch / "data").run("queue", "ls")
    equal(("demo.v1.Before" in queues, "demo.v1.After" in queues), (True, False), "queues after the restore")


if __name__ == "__main__":
    main([a_newcomer_secures_a_broker_and_adds_client_certificates, a_backup_of_a_running_broker_is_restored])
