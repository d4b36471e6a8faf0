"""scenarios_py_flips.py BUILD_DIR [TEST...]: the checksums of payloads in the Python library."""

import importlib.util

from broker import Broker, main
from flip_stages import intact_payloads_arrive, on_the_disk, on_the_way, python_peer


def a_bit_that_flips_on_the_way_is_noticed(scratch):
    on_the_way(scratch, python_peer(scratch))


def a_bit_that_flips_on_the_disk_is_noticed(scratch):
    on_the_disk(scratch, python_peer(scratch))


def equal_content_is_stored_once(scratch):
    crc_in = ["uploads"] if importlib.util.find_spec("crc32c") else ["frames", "uploads"]
    intact_payloads_arrive(scratch, python_peer(scratch), Broker(scratch / "data"), skips_known=False, crc_in=crc_in)


main([a_bit_that_flips_on_the_way_is_noticed, a_bit_that_flips_on_the_disk_is_noticed, equal_content_is_stored_once])
