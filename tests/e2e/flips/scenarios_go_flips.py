"""scenarios_go_flips.py BUILD_DIR [TEST...]: the checksums of payloads in the Go library."""

from broker import Broker, main
from flip_stages import go_peer, intact_payloads_arrive, on_the_disk, on_the_way


def a_bit_that_flips_on_the_way_is_noticed(scratch):
    on_the_way(scratch, go_peer(scratch))


def a_bit_that_flips_on_the_disk_is_noticed(scratch):
    on_the_disk(scratch, go_peer(scratch))


def equal_content_is_stored_once(scratch):
    intact_payloads_arrive(scratch, go_peer(scratch), Broker(scratch / "data"), skips_known=True, crc_in=["uploads"])


main([a_bit_that_flips_on_the_way_is_noticed, a_bit_that_flips_on_the_disk_is_noticed, equal_content_is_stored_once])
