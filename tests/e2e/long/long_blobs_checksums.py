"""The libraries' checksums with a broker of 0.6.0, which knows only CRC-32C and digests.

Usage: run.py long_blobs_checksums BUILD_DIR [TEST...]. The first run builds the release (tests/compat/release.sh)."""

from unittest import mock

import broker as programs
from broker import Broker, equal, main
from flip_link import FlipLink
from flip_stages import Sample, c_peer, go_peer, intact_payloads_arrive, node_peer, python_peer
from long_upgrade import release


def old_broker(scratch):
    with mock.patch.object(programs, "HILLOCKD", release("0.6.0") / "sbin/hillockd"):
        return Broker(scratch / "old")


def peers(scratch):
    for make in c_peer, python_peer, node_peer, go_peer:
        (scratch / make.__name__).mkdir()
        yield scratch / make.__name__, make(scratch / make.__name__), make is not python_peer


def payloads_of_each_size_arrive(scratch):
    for folder, peer, skips_known in peers(scratch):
        intact_payloads_arrive(folder, peer, old_broker(folder), skips_known, crc_in=[])


def an_upload_that_began_with_a_crc_ends_with_a_digest(scratch):
    for folder, peer, _ in peers(scratch):
        sample, old = Sample(folder, "moved", "blob"), old_broker(folder)
        link = FlipLink(Broker(folder / "new").port, sample.payload[-100:-68], "up", next_port=old.port)
        try:
            equal(sample.echo(peer, link.url, "always"), True, f"{folder.name}: the result")
        finally:
            link.close()
        equal((link.has_struck, len(old.ask("blob", "ls"))), (True, 2), f"{folder.name}: the old broker has the payload and the result")


main([payloads_of_each_size_arrive, an_upload_that_began_with_a_crc_ends_with_a_digest])
