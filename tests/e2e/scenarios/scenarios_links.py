"""What nodes check before they work together: the cluster key, which can be rotated, and the settings that must be equal.

Usage: run.py scenarios_links BUILD_DIR [TEST...]"""

import os
import pathlib
import pwd
import re
import signal

from broker import Skip, contains, equal, main, offline, wait_until
from cluster import Cluster

OLD, NEW = b"  two lines of one key,\nwith \xff blanks before it\n", b"the key that replaces it"


def install(cluster: Cluster, name: str, *keys: bytes) -> str:
    """Replaces the key file of a node, in a directory that holds nothing else of it."""
    path = cluster.scratch / f"keys-{name}" / "key"
    path.parent.mkdir(exist_ok=True)
    path.with_suffix(".new").write_bytes(b"\n--- also accept ---\n".join(keys))
    path.with_suffix(".new").chmod(0o600)
    path.with_suffix(".new").rename(path)
    return f'"{path}"'


def reload(cluster: Cluster, name: str, *keys: bytes) -> int:
    """The number of links that it has ended."""
    def lines() -> list[str]:
        return re.findall(r"keys_reloaded.*links_ended=(\d+)", cluster.said(name))
    before = len(lines())
    install(cluster, name, *keys)
    cluster.nodes[name].process.send_signal(signal.SIGHUP)
    return int(wait_until(lambda: lines()[before:], f"{name} has read its keys")[0])


def the_key_is_rotated_while_the_cluster_serves(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch)
    for name in "abc":
        cluster.start(name, cluster_key=install(cluster, name, OLD))
    cluster.whole()
    for keys in ((OLD, NEW), (NEW, OLD)):
        for name in "abc":
            equal(reload(cluster, name, *keys), 0, "links that have ended")
            cluster.fill("t.Kept", 1)
    equal(reload(cluster, "a", NEW), 0, "links that have ended, although their other ends have the new key")
    cluster.whole()
    for name in "bc":
        reload(cluster, name, NEW)
        cluster.fill("t.Kept", 1)
    equal(cluster.ready("t.Kept"), 8, "tasks")
    equal([name for name in "abc" if re.search("same cluster_key|readable by", cluster.said(name))], [], "nodes that have complained")
    if reload(cluster, "a", bytes(reversed(NEW))) == 0:
        raise AssertionError("links go on whose other ends have none of the node's keys")
    reload(cluster, "a", NEW)
    cluster.whole()

    leader = cluster.whole()
    install(cluster, leader, NEW, b"short")
    contains(cluster.call(["node", "reload"], leader).stderr, "key 2 of")
    late = cluster.followers()[0]
    cluster.end(late)
    complaints = cluster.said(leader).count("do not have the same cluster_key")
    cluster.start(late, cluster_key=install(cluster, late, OLD))
    wait_until(lambda: cluster.said(leader).count("do not have the same cluster_key") > complaints, "the leader refuses the old key")
    reload(cluster, late, NEW)
    cluster.whole()


def a_key_file_that_others_can_read_gets_a_warning(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch, "a")
    for mode, warns in ((0o600, False), (0o604, True), (0o640, True)):
        (scratch / "key").chmod(mode)
        done = offline(*cluster.command("a")[1:], "--check-config")
        equal((done.returncode, "chmod 600" in done.stderr), (0, warns), f"the check with mode {mode:o}: {done.stderr}")
    cluster.start().says("a", "chmod 600")


def a_key_file_of_root_may_be_read_through_its_group(scratch: pathlib.Path) -> None:
    if os.geteuid() != 0:
        raise Skip("this needs root")
    cluster, user = Cluster(scratch, "a"), pwd.getpwnam("nobody")
    os.chown(scratch, user.pw_uid, user.pw_gid)
    os.chown(scratch / "key", 0, user.pw_gid)
    for mode, warns in ((0o440, False), (0o444, True)):
        (scratch / "key").chmod(mode)
        done = offline(*cluster.command("a")[1:], "--user", user.pw_name, "--check-config")
        equal((done.returncode, "chmod 600" in done.stderr), (0, warns), f"the check with mode {mode:o}: {done.stderr}")


def a_node_with_another_blob_backend_is_kept_out(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch).start()
    cluster.whole()
    cluster.end("c", signal.SIGTERM)
    cluster.start("c", blob_backend="none")
    cluster.says("a", 'blob_backend is "local" on a and "none" on c')
    cluster.says("c", 'blob_backend is "none" on c and "local" on')
    for name in "abc":
        wait_until(lambda at=name: cluster.rows(at).get("c", {}).get("state") == "incompatible", f"{name} calls c incompatible")
        contains(cluster.rows(name)["c"]["detail"], "blob_backend is")
    contains(cluster.run("cluster", "show", at="a", status=3), 'node c: blob_backend is "local" on a and "none" on c')
    cluster.fill("t.Kept", 1)
    if cluster.call(["cluster", "transfer", "c"]).returncode == 0 or cluster.call(["cluster", "show"]).returncode == 0:
        raise AssertionError("c counts as a healthy follower")
    cluster.end("c")
    cluster.start("c").whole()


def nodes_compare_where_their_s3_objects_are(scratch: pathlib.Path) -> None:
    (scratch / "s3").write_text("aws_access_key_id = test\naws_secret_access_key = test\n")
    cluster = Cluster(scratch, blob_backend="s3", blob_s3_credentials=f'"{scratch}/s3"', blob_s3_bucket="one",
                      blob_s3_endpoint_compare="true")
    here, there = f"http://{cluster.hosts['a']}:{cluster.port + 8}", f"http://{cluster.hosts['a']}:{cluster.port + 9}"
    cluster.settings["blob_s3_endpoint"] = f'"{here}"'
    cluster.start("a")  # c stays away, so no store is made and S3 is never asked
    for key, value in (("bucket", "two"), ("prefix", "x" * 200 + "/"), ("endpoint", there)):
        cluster.start("b", **{f"blob_s3_{key}": f'"{value}"'}).says("a", f"incompatible settings: blob_s3_{key} is")
        cluster.end("b")
    for settings in ({"blob_s3_endpoint": f'"{here}/"'}, {"blob_s3_endpoint": f'"{there}"', "blob_s3_endpoint_compare": "false"}):
        (scratch / "b.log").unlink()
        cluster.start("b", **settings).says("b", "(2 of 3 are here)")
        cluster.end("b")


main([the_key_is_rotated_while_the_cluster_serves, a_key_file_that_others_can_read_gets_a_warning,
      a_key_file_of_root_may_be_read_through_its_group,
      a_node_with_another_blob_backend_is_kept_out, nodes_compare_where_their_s3_objects_are])
