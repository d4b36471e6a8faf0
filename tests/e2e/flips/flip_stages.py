"""What every library must do if a bit of a payload flips. HILLOCK_SEED chooses the sizes and the places.

A peer is a program with the arguments MODE TYPE FILE UPLOAD. It serves the type. Its handler adds the payload as a line to FILE.seen, and
returns RESULT and the payload in capitals. In the mode `echo` it also submits the file, a JSON string, and prints the result. In the mode
`work` it runs until it is stopped. If UPLOAD is `always`, it uploads blobs without hashing them first."""

import os
import pathlib
import random
import re
import shutil
import signal
import subprocess
import sys

import toolchains
from broker import Broker, Process, equal, wait_until
from c_programs import compile_program
from flip_link import FlipLink

HERE = pathlib.Path(__file__).resolve().parent
SEED = int(os.environ.get("HILLOCK_SEED", 1))
CHUNK, WAIT_S, FLAG_CRC32 = 256 << 10, 120, 2
SIZES = {"small": (100, 3000), "inline": (100_000, 250_000), "blob": ((1 << 20) + 1, 3 << 19)}
NAMES_DAMAGE = re.compile(r"INTEGRITY_MISMATCH|not match (its|the) (digest|checksum)|the upload has (digest|the CRC-32)"
                          r"|not that of the payload part|is damaged")


def c_peer(scratch):
    return [compile_program(scratch, "peer", (HERE / "flip_peer.c").read_text())]


def python_peer(_):
    return ["env", f"PYTHONPATH={HERE.parents[2] / 'clientlib/python'}", sys.executable, "-B", HERE / "flip_peer.py"]


def node_peer(scratch):
    toolchains.make_node_project(scratch)
    return ["node", shutil.copy(HERE / "flip_peer.mjs", scratch)]


def go_peer(scratch):
    shutil.copy(HERE / "flip_peer.go", scratch)
    toolchains.make_go_project(scratch)
    toolchains.go("build", "-o", "peer", "flip_peer.go", folder=scratch)
    return [scratch / "peer"]


class Sample:
    """A payload in a file, with a marker that no chunk of a blob divides."""

    def __init__(self, scratch, name, size_class):
        rng = random.Random(f"{SEED} {name}")
        size = rng.randrange(*SIZES[size_class])
        self.kind, self.file = f"flip.{name}", scratch / name
        self.payload = b'"' + rng.randbytes(size - 2).translate(b"abcdefgh" * 32) + b'"'
        self.result = b"RESULT" + self.payload.upper()

        at = rng.randrange(1, size - 40)
        at -= 60 * (at % CHUNK > CHUNK - 60)
        self.marker = self.payload[at:at + 32]
        self.file.write_bytes(self.payload)

    def handled(self):
        """How often the handler has run. It must never see other bytes."""
        seen = pathlib.Path(f"{self.file}.seen")
        payloads = seen.read_bytes().splitlines() if seen.exists() else []
        equal([payload == self.payload for payload in payloads], [True] * len(payloads), f"{self.kind}: the handler's payloads are intact")
        return len(payloads)

    def echo(self, peer, url, upload):
        """True if the result has arrived. Otherwise the error must name the damage."""
        done = subprocess.run([*map(str, peer), "echo", self.kind, self.file, upload], env=os.environ | {"HILLOCK_URL": url},
                              stdin=subprocess.DEVNULL, capture_output=True, timeout=WAIT_S, check=False)
        self.handled()
        if done.returncode == 0:
            equal(done.stdout == self.result, True, f"{self.kind}: the result is intact")
        else:
            said = done.stderr.decode(errors="replace")
            equal(bool(NAMES_DAMAGE.search(said)), True, f"{self.kind}: the error names the damage: {said[-400:]}")
        return done.returncode == 0


def on_the_way(scratch, peer):
    """A task and its result each go up and down."""
    broker = Broker(scratch / "data", queue_lease="2s")
    shapes = [("small", "hashed"), ("inline", "hashed"), ("blob", "hashed"), ("blob", "always")]
    for size_class, upload in shapes:
        for part, way in ("task", "up"), ("task", "down"), ("result", "up"), ("result", "down"):
            sample = Sample(scratch, f"{size_class}_{upload}_{part}_{way}", size_class)
            link = FlipLink(broker.port, sample.marker if part == "task" else sample.marker.upper(), way)
            try:
                has_arrived = sample.echo(peer, link.url, upload)
            finally:
                link.close()
            equal(link.has_struck, True, f"{sample.kind}: a bit has flipped")
            if size_class != "blob" and way == "down":
                equal(has_arrived, True, f"{sample.kind}: a damaged frame is sent again on a new connection")


def on_the_disk(scratch, peer):
    """The broker knows a blob's CRC until it restarts. After that, the digest is compared."""
    broker = Broker(scratch / "data")
    for restarts in False, True:
        sample = Sample(scratch, f"disk_{restarts}".lower(), "blob")
        task = broker.run("submit", sample.kind, "--file", sample.file, "--max-attempts", 1, "--retention", "1h", "-o", "id").strip()
        (stored,) = [path for path in (broker.data / "blobs").glob("??/*") if path.read_bytes() == sample.payload]
        with stored.open("r+b") as file:
            file.seek(sample.payload.index(sample.marker))
            file.write(bytes([sample.marker[0] ^ 1]))
        if restarts:
            broker.end(signal.SIGTERM)
            broker = Broker(scratch / "data")

        worker = Process(["env", f"HILLOCK_URL={broker.url}", *peer, "work", sample.kind, sample.file, "hashed"])

        def has_ended(broker=broker, task=task):
            return broker.ask("task", "show", task)["state"] in ("done", "failed", "dead")

        def is_known_as_damaged(broker=broker, name=stored.name):
            return broker.ask("blob", "show", name.partition("-")[0])["damaged"]

        wait_until(has_ended, "the end of the task")
        wait_until(is_known_as_damaged, "the broker's own check")
        worker.end(signal.SIGKILL)
        equal(sample.handled(), 0, "runs of the handler")


def intact_payloads_arrive(scratch, peer, broker, skips_known, crc_in):
    """Stored content is not sent again, unless the option says so. `crc_in` says where zlib's CRC is used: in "frames" and "uploads"."""
    def echo(size_class, upload):
        sample, link = Sample(scratch, f"intact_{size_class}", size_class), FlipLink(broker.port, b"never", "")
        try:
            equal(sample.echo(peer, link.url, upload), True, f"the {size_class} payload")
        finally:
            link.close()
        return link

    for size_class in "small", "inline":
        link = echo(size_class, "always")
        flags = [flags & FLAG_CRC32 for way, kind in (("up", "SUBMIT"), ("down", "DELIVER")) for flags, _ in link.frames(way, kind)]
        equal(flags, [FLAG_CRC32 if "frames" in crc_in else 0] * 2, "the flags of SUBMIT and DELIVER")

    for upload, is_sent in ("always", True), ("hashed", not skips_known), ("always", True):
        ends = [end for _, end in echo("blob", upload).frames("up", "BLOB_END") if not end["abandon"]]
        equal([end["has_crc32"] for end in ends], ["uploads" in crc_in] * 2 * is_sent, f"{upload}: the uploads, and whether each has a CRC")
    equal(len(broker.ask("blob", "ls")), 2, "the payload and the result are stored once each")
