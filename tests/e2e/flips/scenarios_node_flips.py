"""scenarios_node_flips.py BUILD_DIR [TEST...]: the checksums of payloads in the TypeScript library."""

import toolchains
from broker import Broker, main
from flip_stages import intact_payloads_arrive, node_peer, on_the_disk, on_the_way


def a_bit_that_flips_on_the_way_is_noticed(scratch):
    on_the_way(scratch, node_peer(scratch))


def a_bit_that_flips_on_the_disk_is_noticed(scratch):
    on_the_disk(scratch, node_peer(scratch))


def equal_content_is_stored_once(scratch):
    has_crc32 = toolchains.run(["node", "-p", "typeof zlib.crc32"], scratch).strip() == "function"
    crc_in = ["frames", "uploads"] if has_crc32 else []
    intact_payloads_arrive(scratch, node_peer(scratch), Broker(scratch / "data"), skips_known=True, crc_in=crc_in)


def all_that_holds_without_the_crc_of_zlib(scratch):
    """As on Node 18."""
    (scratch / "old.cjs").write_text('require("node:zlib").crc32 = undefined;')
    peer = ["env", f"NODE_OPTIONS=--require={scratch}/old.cjs", *node_peer(scratch)]
    intact_payloads_arrive(scratch, peer, Broker(scratch / "intact"), skips_known=True, crc_in=[])
    on_the_way(scratch, peer)


main([a_bit_that_flips_on_the_way_is_noticed, a_bit_that_flips_on_the_disk_is_noticed, equal_content_is_stored_once,
      all_that_holds_without_the_crc_of_zlib])
