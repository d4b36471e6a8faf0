"""Follows the steps of pages in docs/operate word for word. Only hosts, ports and system paths are replaced.

Usage: run.py scenarios_operate_pages BUILD_DIR [TEST...]."""

import os
import pathlib
import re
import signal
import socket
import textwrap

from broker import BUILD, HILLOCKD, Broker, Process, Skip, contains, equal, main, wait_until
from cluster import HOST, Cluster

PAGES = pathlib.Path(__file__).resolve().parents[3] / "docs/operate"


def section(page: str, heading: str) -> str:
    """The text between a second-level heading and the next one."""
    return (PAGES / page).read_text().split(f"\n## {heading}\n", 1)[1].split("\n## ", 1)[0]


def blocks(page: str, heading: str, language: str = "sh") -> list[str]:
    found = re.findall(r"```(\w*)\n(.*?) *```", section(page, heading), re.S)
    return [textwrap.dedent(block) for kind, block in found if kind == language]


def commands(text: str) -> str:
    """A script of the text's shell blocks, and of the hillock commands in its sentences that have no placeholder."""
    found = re.findall(r"```sh\n(.*?) *```|`(hillock [^`A-Z]*)`", text, re.S)
    return "".join(textwrap.dedent(block) or " ".join(inline.split()) + "\n" for block, inline in found)


def substitute(text: str, replaced: dict[str, str]) -> str:
    for old, new in replaced.items():
        text = text.replace(old, new)
    return text


def run(scratch: pathlib.Path, script: str, replaced: dict[str, str], **variables: str) -> str:
    """Runs the script in one shell, which stops at the first failure. Returns its standard output and standard error."""
    script = substitute(script, replaced)
    inherited = {name: value for name, value in os.environ.items() if name == "HILLOCKD_IO_BACKEND"}
    environment = inherited | {"PATH": f"{BUILD}:{os.environ['PATH']}", "HOME": str(scratch), **variables}
    shell = Process(["bash", "-e", "-c", "exec 2>&1; trap 'kill $(jobs -p) 2>&- || true; wait' EXIT\n" + script],
                    cwd=scratch, env=environment)
    status = shell.end()
    equal(status, 0, f"exit status after:\n{shell.output()}\n")
    return shell.output()


def listening(port: int) -> str:
    return f"for _ in $(seq 1500); do (: </dev/tcp/127.0.0.1/{port}) 2>&- && break; sleep 0.02; done\n"


def need_tls() -> None:
    if re.search(r"(?m)^HILLOCK_(CLIENT_)?TLS:BOOL=OFF", (BUILD / "CMakeCache.txt").read_text()):
        raise Skip("needs a build with TLS")


def a_newcomer_secures_a_broker_and_adds_client_certificates(scratch: pathlib.Path) -> None:
    need_tls()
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


def an_operator_forms_a_cluster_and_replaces_a_member(scratch: pathlib.Path) -> None:
    need_tls()
    cluster = Cluster(scratch, "abcd", "tls")  # for its ports and logs only
    steps = re.split(r"\n\d\. ", section("cluster.md", "Form").split("\n### ")[0])
    settings, = blocks("cluster.md", "Form", "")
    authority, certificate = re.split(r"(?=openssl req -newkey)", *blocks("tls.md", "Certificates"))
    certificate = re.sub(r'\S+pki\.example\S+', "", certificate)  # the page says to leave these out

    def machine(name: str) -> dict[str, str]:
        return {f"tls://{other}.example:4335": cluster.address(other) for other in cluster.names} | {
            "tls://0.0.0.0:4334": cluster.url(name), "/etc/hillock": f"{scratch}/{name}", "/run/hillock": f"{scratch}/{name}"}

    def start(name: str, text: str) -> None:
        run(scratch, f"{certificate}install -Dm600 -t /etc/hillock/tls node.pem node.key ca.pem; install -m600 cluster.key /etc/hillock",
            machine(name) | {"192.0.2.7": HOST})
        config = scratch / name / "hillockd.conf"
        config.write_text(substitute(text, machine(name) | {'node = "a"': f'node = "{name}"'}))
        Process(["sh", "-c", 'exec "$@" 2>"$0"', scratch / f"{name}.log", HILLOCKD, "--config", config, "--data", scratch / name / "data"])

    run(scratch, commands(steps[1]) + authority, {})
    start("b", settings)
    start("a", settings)
    cluster.says("a", re.findall(r"the log shows `(.*?)`", steps[4])[0])
    start("c", settings)
    # Until the page sets it, HILLOCK_URL stands for the default address, on which these nodes do not listen.
    run(scratch, commands(steps[5]) + "export -p > exported", machine("b"), HILLOCK_URL=f"tcp://{HOST}:{cluster.port + 9}")

    def in_the_same_shell(script: str) -> str:
        return run(scratch, ". ./exported\n" + script, machine("b"))

    def wait_until_up(names: str) -> None:
        script = f"if {commands(steps[6]).strip()} > shown; then cat shown; else test $? = 3; fi"
        wait_until(lambda: re.findall(r"(?m)^(\w) +(?:leader|follower) +up ", in_the_same_shell(script)) == list(names), f"{names} are up")

    wait_until_up("abc")
    over_tls = f"hillock -s {cluster.url('c')} --tls-ca ca.pem queue ls"
    contains(in_the_same_shell(f"{over_tls}; ! env -u HILLOCK_TOKEN_FILE {over_tls}"), "(PERMISSION)")
    in_the_same_shell("".join(commands(section("cluster.md", heading)) for heading in ("Clients", "Watch", "Rotate the key")))
    add, remove = blocks("cluster.md", "Add, remove, replace")[0].splitlines()
    start("d", settings.replace('4335"}', '4335", "d=tls://d.example:4335"}'))
    in_the_same_shell(add)
    wait_until_up("abcd")
    in_the_same_shell(remove)
    wait_until_up("abd")


if __name__ == "__main__":
    main([a_newcomer_secures_a_broker_and_adds_client_certificates, a_backup_of_a_running_broker_is_restored,
          an_operator_forms_a_cluster_and_replaces_a_member])
