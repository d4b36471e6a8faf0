"""scenarios_blobs_flips.py BUILD_DIR [TEST...]: the checksums of payloads in the C library, and between nodes."""

import os

from broker import Broker, equal, main, wait_until
from cluster import Cluster
from flip_stages import c_peer, intact_payloads_arrive, on_the_disk, on_the_way


def a_bit_that_flips_on_the_way_is_noticed(scratch):
    on_the_way(scratch, c_peer(scratch))


def a_bit_that_flips_on_the_disk_is_noticed(scratch):
    on_the_disk(scratch, c_peer(scratch))


def equal_content_is_stored_once(scratch):
    intact_payloads_arrive(scratch, c_peer(scratch), Broker(scratch / "data"), skips_known=True, crc_in=["uploads"])


def a_node_keeps_no_copy_with_a_flipped_bit(scratch):
    cluster = Cluster(scratch).start()
    leader = cluster.whole()
    late, damaged = cluster.names.replace(leader, "")
    content = os.urandom(5 << 19)
    (scratch / "content").write_bytes(content)
    cluster.end(late)
    cluster.run("blob", "put", scratch / "content", "--pin", "kept")

    def copies():
        return [path.read_bytes() == content for path in scratch.glob(f"{late}/blobs/??/*-*")]

    # A node asks whichever other node it has reached, so the damaged copy must be the only one on offer.
    cluster.end(leader)
    (copy,) = scratch.glob(f"{damaged}/blobs/??/*-*")
    copy.write_bytes(bytes([content[0] ^ 1]) + content[1:])
    cluster.start(late)
    wait_until(lambda: copies() or f"is damaged on node {damaged}" in cluster.said(late), "its verdict on the copy")
    equal(copies(), [], "it has kept no copy")

    cluster.start(leader)
    wait_until(copies, "its copy")
    equal(copies(), [True], "its copy is intact")


main([a_bit_that_flips_on_the_way_is_noticed, a_bit_that_flips_on_the_disk_is_noticed, equal_content_is_stored_once,
      a_node_keeps_no_copy_with_a_flipped_bit])
