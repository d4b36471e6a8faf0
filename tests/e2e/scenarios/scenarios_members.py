"""A cluster as its operator meets it: it is formed, grows, shrinks, loses disks and its majority, and is set up wrongly.

Usage: run.py scenarios_members BUILD_DIR [TEST...]"""

import os
import pathlib
import re
import shutil
import signal
import socket
import struct
import subprocess

import wire
from broker import BUILD, WAIT_S, Broker, Process, Skip, contains, equal, main, offline, wait_until
from cluster import HOST, Cluster

SMALL = {"segment_size": "256KiB", "batch_size": "128KiB", "cache_size": "1MiB"}


def refusal(cluster: Cluster, name: str, status: int, /, **settings: str) -> str:
    node = Process(cluster.command(name, **settings))
    equal(node.end(), status, f"the start of {name} with {settings}")
    return str(node.text)


def greeted(cluster: Cluster, oldest: int, newest: int, election_ms: int = 500) -> str:
    """What a says to the HELLO of a node with these versions."""
    schema = wire.Schema(pathlib.Path(__file__).parents[3] / "wire/schema/node.fbs")
    meta = wire.padded(wire.encode(schema, "NodeGreeting", {"version_min": oldest, "version_max": newest, "text": "later",
                                                            "secret": bytes(32), "election_ms": election_ms}))
    with socket.create_connection((HOST, cluster.port + 10), WAIT_S) as link:
        link.sendall(struct.pack("<IHHII", len(meta), 160, 0, len(meta), 0) + meta)
        answer = link.makefile("rb")
        return str(wire.decode(schema, "NodeGreeting", answer.read(struct.unpack("<I12x", answer.read(16))[0]))["text"])


def a_store_is_made_only_when_all_are_there_and_empty(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch).start("ab")
    cluster.says("a", "waiting for c (2 of 3 are here)")
    equal(list(scratch.glob("?/identity")), [], "stores")
    cluster.start("c").fill("t.Kept", 10)
    cluster.lead("c")
    cluster.end("abc")
    cluster.wipe("ab")
    cluster.start()
    wait_until(lambda: [row["state"] for row in cluster.rows("c").values()] == ["joining", "joining", "up"], "c sees the two")
    cluster.run("queue", "ls", "--timeout", "1s", status=4)
    equal(list(scratch.glob("?/identity")), [scratch / "c/identity"], "stores")


def one_node_becomes_three_then_five_then_three_others(scratch: pathlib.Path) -> None:
    alone = Broker(scratch / "a", **SMALL)
    alone.run("bench", "submit", "--queue", "t.Kept", "--count", 5000)
    equal(alone.end(signal.SIGTERM), 0, "its stop")
    cluster = Cluster(scratch, "bac", "tcp", **SMALL)
    contains(refusal(cluster, "a", 2), "name it first")
    cluster.names = "abc"
    equal(cluster.start("a").ready("t.Kept"), 5000, "tasks, before the others are there")
    cluster.start("bc").whole()
    cluster.names = "abcde"
    cluster.start("d", segment_size="8MiB", batch_size="4MiB").says("d", "never added")
    for name in "de":
        cluster.run("cluster", "add", name, cluster.address(name))
    equal(cluster.rows(cluster.leader())["e"]["role"], "standby", "one that is not there")
    contains(cluster.run("cluster", "transfer", "e", status=5), 'cannot make "e" the leader: it is down, behind')
    contains(cluster.run("cluster", "add", "e", cluster.url("e"), status=5), "another address")
    for url in (cluster.address("a"), cluster.address("e"), cluster.address("b").replace("tcp", "tls"), cluster.url("c")):
        contains(cluster.run("cluster", "add", "f", url, status=5), "already uses this host and port")
    contains(cluster.run("cluster", "add", "f", "nowhere", status=1), "expected tls://")
    cluster.start("e").whole()
    cluster.lead("d")
    cluster.fill("t.Wide", 30, 100_000)  # in batches that are larger than the segments of the others
    contains(cluster.run("cluster", "rm", "d", status=5), "transfer first")
    cluster.run("cluster", "rm", "x", status=2)
    for name in "ab":
        cluster.run("cluster", "rm", name)
        cluster.says(name, "was removed")
    equal(list(cluster.rows("a")), list("cde"), "the nodes, asked at one that is out")
    cluster.end("abd", signal.SIGTERM)
    cluster.names = "cde"
    cluster.lead("e")
    contains(cluster.run("cluster", "rm", "c", status=5), "no majority")
    equal(cluster.ready("t.Wide"), 30, "tasks")
    cluster.run("bench", "drain", "--queue", "t.Kept", "--count", 5000)


def a_transfer_waits_for_a_voter_that_has_just_stepped_down(scratch: pathlib.Path) -> None:
    """The old leader is frozen before the election, so it is still connected, but cannot have replied in the new term."""
    cluster = Cluster(scratch, cluster_election="1s").start()
    old = cluster.whole()
    others = cluster.names.replace(old, "")
    cluster.nodes[old].process.send_signal(signal.SIGSTOP)
    new = wait_until(lambda: next((name for name in others if cluster.rows(name).get(name, {}).get("role") == "leader"), ""), "a leader")
    transfer = cluster.beside("cluster", "transfer", old, at=new)
    for _ in range(3):  # lets the request arrive first
        cluster.rows(new)
    cluster.nodes[old].process.send_signal(signal.SIGCONT)
    transfer.end()
    contains(cluster.said(new), f"node={old} by=")


def the_manual_replaces_a_disk_and_a_machine(scratch: pathlib.Path) -> None:
    page = (pathlib.Path(__file__).resolve().parents[3] / "docs/operate/replace-a-node.md").read_text()
    script = "".join(re.findall(r"```sh\n(.*?)```", page.split("## Practise")[-1], re.S))
    with socket.create_server(("127.0.0.1", 0)) as clients, socket.create_server(("127.0.0.1", 0)) as nodes:
        script = script.replace("14338", str(clients.getsockname()[1])).replace("14339", str(nodes.getsockname()[1]))
    done = subprocess.run(["timeout", str(4 * WAIT_S), "bash", "-ec", "trap 'kill $(jobs -p) || :; wait' EXIT\n" + script], cwd=scratch,
                          env=os.environ | {"PATH": f"{BUILD.resolve()}:{os.environ['PATH']}"}, capture_output=True, text=True, check=False)
    equal(done.returncode, 0, f"the exit code after {done.stdout}{done.stderr}")
    last = done.stdout.rpartition("MAY-STOP")[2]
    equal(re.findall(r"^(\w) +\w+ +(\w+) .*yes$", last, re.M), [(name, "up") for name in "abd"], "the members")
    equal(re.findall(r"^ready +(\d+)", last, re.M), ["1"], "the tasks")


def who_was_away_or_damaged_gets_what_it_lacks(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch, "abc", "tcp", cluster_keep="0", **SMALL).start()
    cluster.whole()
    cluster.end("c")
    cluster.run("bench", "submit", "--queue", "t.Kept", "--count", 20000)
    cluster.run("checkpoint")
    cluster.start("c").whole()
    cluster.lead("c")
    cluster.run("checkpoint")
    cluster.end("bc", signal.SIGTERM)
    segments = sorted(scratch.glob("c/seg-*.log"))
    segments[2].unlink()
    with segments[3].open("r+b") as file:
        file.write(bytes(100_000))
    (scratch / "b/checkpoint").write_bytes(b"garbage")
    cluster.start("bc").whole()
    contains(cluster.said("b"), "rejoins as a new member")
    cluster.lead("c")
    cluster.run("bench", "drain", "--queue", "t.Kept", "--count", 20000)
    equal(cluster.ask("stats")["damage_tasks_set_aside_total"], 0, "tasks set aside")
    equal(cluster.said("c").count("with copies from other nodes"), 2, "repaired segments")


def a_damaged_result_is_waited_for(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch).start()
    cluster.run("submit", "t.Upper", "-p", "a fine result")
    cluster.run("work", "t.Upper", "--exec", "tr a-z A-Z", "--count", 1)
    cluster.lead("a")
    cluster.run("checkpoint")
    cluster.says("a", "checkpoint at entry")
    cluster.end("a")
    segments = [path for path in scratch.glob("a/seg-*.log") if b"A FINE RESULT" in path.read_bytes()]
    assert segments, "no segment has the result, so nothing would be damaged"
    for path in segments:
        path.write_bytes(path.read_bytes().replace(b"A FINE RESULT", b"A FOUL RESULT"))
    cluster.start("a").lead("a")
    contains(cluster.run("task", "wait", 1), "A FINE RESULT")
    contains(cluster.said("a"), "is intact again")


def a_node_whose_state_is_not_that_of_the_others_stops(scratch: pathlib.Path) -> None:
    cluster, path = Cluster(scratch).start(), scratch / "c/checkpoint"
    cluster.run("queue", "create", "t.Right")
    cluster.whole()
    cluster.run("checkpoint")  # one only: behind another c would get a snapshot, which mends it
    wait_until(lambda: b"t.Right" in path.read_bytes(), "c has a checkpoint")
    cluster.end("c")
    wrong = path.read_bytes().replace(b"t.Right", b"t.Wrong")
    path.write_bytes(wrong[:8] + struct.pack("<I", wire.crc32c(wrong[16:])) + wrong[12:])
    cluster.start("c").whole()
    cluster.call(["checkpoint"])
    cluster.says("c", "differs from that of a and b")
    equal(cluster.nodes["c"].end(), 3, "its end")
    cluster.wipe("c")
    cluster.start("c").lead("c")
    equal(cluster.ready("t.Right"), 0, "the queue")


def the_last_node_goes_on_and_old_ones_stay_out(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch).start()
    cluster.lead("c")
    cluster.fill("t.Kept", 10)
    contains(offline("recover", scratch / "c").stdout, "another process")
    cluster.end("abc")
    contains(refusal(cluster, "c", 2, cluster="{}"), "member of a cluster")
    contains(offline("recover", scratch / "c").stdout, "last entry: term=")
    cluster.start("ac").fill("t.Kept", 10)
    cluster.says("a", "from before a recovery")
    wait_until(lambda: cluster.rows("c")["a"]["state"] == "foreign", "a is refused")
    cluster.end("a")
    cluster.wipe("ab")
    Broker(scratch / "a").end(signal.SIGTERM)
    cluster.start("a").says("a", "it has another store")
    cluster.end("a")
    cluster.wipe("a")
    cluster.start("ab").whole()
    cluster.end("c")
    equal(cluster.ready("t.Kept"), 20, "tasks")


def a_copy_never_passes_for_a_member(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch).start()
    name, other = cluster.followers()
    cluster.end(other)
    cluster.fill("t.Kept", 10)
    cluster.run("backup", scratch / name, scratch / "backup")
    cluster.end("".join(cluster.nodes))
    cluster.wipe(other)
    shutil.move(scratch / name, scratch / other)
    contains(refusal(cluster, other, 2), f"the directory of member {name}")
    for target in (name, "alone"):
        cluster.run("restore", scratch / "backup", scratch / target)
    contains(refusal(cluster, name, 2), "a backup of a cluster member")
    equal(Broker(scratch / "alone").ask("queue", "show", "t.Kept")["ready"], 10, "tasks, without a cluster")
    equal(offline("recover", scratch / name).returncode, 0, "recover")
    for _ in range(2):
        equal(cluster.start(name).ready("t.Kept"), 10, "tasks")
        cluster.end(name)


def wrong_settings_and_strangers_are_refused_in_words(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch)
    (scratch / "short").write_text("short\n")
    (scratch / "other").write_text("another key, and long enough")
    for words, key, value in (("is not in the list", "cluster", "x=tcp://127.0.0.1:1"), ("expected NAME=URL", "cluster", "tcp://h"),
                              ("same name", "cluster", "a=tcp://127.0.0.1:1, a=tcp://127.0.0.1:2"),
                              ("cluster_plain", "cluster", "a=tcp://a.invalid"), ("needs tls_cert", "cluster", "a=tls://127.0.0.1"),
                              ("needs cluster_key", "cluster_key", '""'), ("at least 16", "cluster_key", f"{scratch}/short"),
                              ("the port must be a number", "cluster_advertise", "tcp://h:0")):
        contains(refusal(cluster, "a", 1, **{key: value}), words)
    cluster.start("a").start("b", cluster_key=f"{scratch}/other")
    cluster.says("a", "do not have the same cluster_key")
    cluster.end("b")
    contains(greeted(cluster, 1, 1, election_ms=1000), "make them equal until all nodes run 0.6.0")
    contains(greeted(cluster, 2, 3), "uses node protocol 1, but later supports 2 to 3")
    equal(greeted(cluster, 1, 2), "a", "the answer to a later release that speaks this version, too")
    strangers = [socket.create_connection((HOST, cluster.port + 10)) for _ in range(100)]
    strangers[-1].sendall(b"GET / HTTP/1.1\r\n\r\n")
    cluster.start("bc").fill("t.Kept", 1)
    for stranger in strangers:
        stranger.close()


def links_have_tls_and_principals_hold_on_every_node(scratch: pathlib.Path) -> None:
    if not (BUILD / "tests/certs/done").exists():
        raise Skip("a build without TLS")
    for name, more in (("ca", []), ("node", ["-CA", "ca.pem", "-CAkey", "ca.key", "-addext", f"subjectAltName=IP:{HOST}",
                                             "-addext", "basicConstraints=CA:FALSE"])):
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={name}",
                        "-keyout", f"{name}.key", "-out", f"{name}.pem", *more], cwd=scratch, capture_output=True, check=True)
    cluster = Cluster(scratch, scheme="tls", tls_cert=f"{scratch}/node.pem", tls_key=f"{scratch}/node.key", tls_ca=f"{scratch}/ca.pem")
    cluster.options = ["--tls-ca", scratch / "ca.pem"]
    cluster.start("a").start("c", tls_cert=f"{BUILD}/tests/certs/server.pem", tls_key=f"{BUILD}/tests/certs/server.key")
    cluster.says("a", "TLS: ")
    cluster.end("c")
    cluster.start("bc").whole()
    (scratch / "token").touch(0o600)
    (scratch / "token").write_text(cluster.ask("principal", "add", "ops", "--admin", "--with-token")["secret"])
    wait_until(lambda: cluster.call(["cluster", "show"], at="c").returncode == 5, "a follower asks for credentials")
    cluster.options += ["--token-file", scratch / "token"]
    cluster.run("node", "reload", at="c")
    contains(cluster.said("c"), "reloaded")
    cluster.fill("t.Wide", 30, 100_000)
    cluster.end("a")
    cluster.wipe("a")
    cluster.start("a").lead("a")
    equal(cluster.ask("queue", "show", "t.Wide", at="b")["ready"], 30, "tasks")


def a_full_disk_stops_its_node_alone(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch, "abc", "tcp", **SMALL)
    if subprocess.run(["unshare", "--mount", "true"], capture_output=True, check=False).returncode != 0:
        raise Skip("no file system of its own can be made")
    (scratch / "a").mkdir()
    cluster.before["a"] = ["unshare", "--mount", "sh", "-c", 'mount -t tmpfs -o size=12m none "$0" && exec "$@"', str(scratch / "a")]
    cluster.start().lead("a")
    filler = pathlib.Path(f"/proc/{cluster.nodes['a'].process.pid}/root{scratch}/a/filler")
    filler.write_bytes(bytes(os.statvfs(filler.parent).f_bavail * 4096 - 65536))
    wait_until(lambda: cluster.leader() != "a", "another node leads")
    cluster.run("bench", "submit", "--queue", "t.Kept", "--count", 20000)
    equal(cluster.rows("b")["a"]["state"], "full", "a")
    filler.unlink()
    cluster.whole()
    cluster.lead("a")
    cluster.run("bench", "drain", "--queue", "t.Kept", "--count", 20000)


main([a_store_is_made_only_when_all_are_there_and_empty, one_node_becomes_three_then_five_then_three_others,
      who_was_away_or_damaged_gets_what_it_lacks, the_last_node_goes_on_and_old_ones_stay_out, a_copy_never_passes_for_a_member,
      wrong_settings_and_strangers_are_refused_in_words, links_have_tls_and_principals_hold_on_every_node,
      a_full_disk_stops_its_node_alone, a_node_whose_state_is_not_that_of_the_others_stops, a_damaged_result_is_waited_for,
      a_transfer_waits_for_a_voter_that_has_just_stepped_down, the_manual_replaces_a_disk_and_a_machine])
