"""A key or flow key for each task of a frame, and a task's own key window: rules 5.13 to 5.15 of docs/protocol.md."""

from typing import Any

from broker import wait_until
from rules import Client, World, code, pick, rule, same, spec
from wire import crc32c

KEYS = 1 << 15


def send(c: Client, keys: bytes, payloads: list[bytes], flow_keys: bytes = b"", **head: Any) -> None:
    body = b"".join(payloads)
    c.send("SUBMIT", body, producer=c.producer, first_seq=c.seq, resolved_below=1, head=spec("TaskHead", **{"type": "t", **head}),
           sizes=[len(payload) for payload in payloads], crc=crc32c(body), keys=keys, flow_keys=flow_keys)
    c.seq += len(payloads)


def packed(letters: str) -> bytes:
    return b"".join(b"\1" + letter.encode() for letter in letters)


def submit(c: Client, keys: str, payloads: list[bytes] | None = None, flows: str = "", **head: Any) -> list[tuple[int | str, bool]]:
    """One task for each letter of `keys` or `flows`. Returns the id or the refusal of each, and whether it is a duplicate."""
    send(c, packed(keys), payloads or [b"x"] * len(keys or flows), packed(flows), **head)
    runs = sorted(c.confirms(len(keys or flows)), key=lambda run: int(run["first_seq"]))
    return [(code(run) if run["code"] else run["first_task"] + at, bool(run["duplicate"])) for run in runs for at in range(run["count"])]


@rule("5.13")
def a_frame_with_keys_is_one_frame_for_each_task(w: World, c: Client) -> None:
    same(w.client(features=KEYS).welcome["features"], KEYS)
    single = c.put(key="a")
    same(submit(c, "bac"), [(2, False), (single, True), (3, False)])
    same(pick(c.offer(key="c"), "first_task duplicate"), (3, True))
    same([row["task"] for row in c.do("TaskFind", key="b")["tasks"]], [2])
    same(submit(w.client(vnet="lab"), "a"), [(4, False)])
    worker = w.client().work()
    same([worker.task()["head"]["key"] for _ in range(3)], ["a", "b", "c"])
    c.do("QueueCreate", "small", settings={"inline_max": 1})
    same(submit(c, "de\0f", [b"x", b"xx", b"x", b"x"], queue="small"), [(5, False), ("SPILL", False), ("INVALID_INPUT", False), (6, False)])
    c.do("TypeRegister", "number", spec=spec("TypeInfo", schema=b'{"type": "number"}', policy=2))
    same(submit(c, "ghi", [b"1", b"no", b"3"], type="number"), [(7, False), ("SCHEMA_MISMATCH", False), (8, False)])
    same(submit(c, "jk", parent=single), [("PERMISSION", False)] * 2)


@rule("5.13")
def a_bad_list_of_keys_refuses_the_frame(_: World, c: Client) -> None:
    large = [{"name": name, "value": "v" * 4020} for name in "abcd"]
    bad: list[tuple[bytes, int, dict[str, Any], str]] = [
        (b"\1a", 2, {}, "INVALID_INPUT"), (b"\1a\1b", 1, {}, "INVALID_INPUT"), (b"\0\1a", 2, {}, "INVALID_INPUT"),
        (b"\2a", 1, {}, "INVALID_INPUT"), (b"\1a", 1, {"key": "b"}, "INVALID_INPUT"),
        (b"\1a", 1, {"replaces": 1, "dedup": 1, "dedup_key": "u"}, "INVALID_INPUT"),
        (b"\1a" * 1025, 1025, {}, "TOO_BIG"), (b"\1a" * 65, 65, {"headers": large}, "TOO_BIG")]
    for keys, count, head, refusal in bad:
        send(c, keys, [b""] * count, **head)
        same(c.error(), (refusal, False))
    send(c, b"\xff" + b"k" * 255, [b""], headers=large)
    same(code(c.confirms(1)[0]), "TOO_BIG")


@rule("5.14", key_window="1s")
def the_first_submission_of_a_key_chooses_its_window(w: World, c: Client) -> None:
    c.do("QueueCreate", "long", settings={"dedup_window_ms": 3600000})
    kept, short, usual = c.put(key="a", key_window_ms=3600000), c.put(key="b", queue="long", key_window_ms=1), c.put(key="c")
    same(c.put(key="a", key_window_ms=1), kept)
    w.restart()
    c = w.client()
    wait_until(lambda: c.put(key="c") != usual, "the end of the broker's window")
    same((c.put(key="a"), c.put(key="b", queue="long") != short), (kept, True))
    for head in {"key_window_ms": 1}, {"key": "d", "key_window_ms": 366 * 86400000}:
        same(code(c.offer(**head)), "INVALID_INPUT")


@rule("5.15")
def each_task_of_a_frame_has_its_own_flow_key(w: World, c: Client) -> None:
    same(submit(c, "", flows="abb", flow_key="replaced"), [(1, False), (2, False), (3, False)])
    same(submit(c, "klk", flows="cdd"), [(4, False), (5, False), (4, True)])
    for key, tasks in ("a", [1]), ("b", [2, 3]), ("c", [4]), ("d", [5]), ("replaced", []):
        same([row["task"] for row in c.do("TaskFind", flow_key=key)["tasks"] or []], tasks)
    worker = w.client().work()  # it has not offered the feature
    same({task["ref"]["task"]: task["head"]["flow_key"] for task in (worker.task() for _ in range(5))}, dict(enumerate("abbcd", 1)))


@rule("5.15")
def tasks_with_flow_keys_are_refused_singly(_: World, c: Client) -> None:
    c.do("QueueCreate", "small", settings={"inline_max": 1})
    same(submit(c, "", [b"x", b"xx", b"x"], "abc", queue="small"), [(1, False), ("SPILL", False), (2, False)])
    c.do("TypeRegister", "number", spec=spec("TypeInfo", schema=b'{"type": "number"}', policy=2))
    same(submit(c, "", [b"1", b"no", b"3", b"no"], "abbc", type="number"),
         [(3, False), ("SCHEMA_MISMATCH", False), (4, False), ("SCHEMA_MISMATCH", False)])
    bad: list[tuple[bytes, int, dict[str, Any], str]] = [
        (b"\1a", 2, {}, "INVALID_INPUT"), (b"\0\1a", 2, {}, "INVALID_INPUT"), (b"\2a", 1, {}, "INVALID_INPUT"),
        (b"\1a", 1, {"replaces": 1, "dedup": 1, "dedup_key": "u"}, "INVALID_INPUT"), (b"\1a" * 1025, 1025, {}, "TOO_BIG")]
    for flow_keys, count, head, refusal in bad:
        send(c, b"", [b""] * count, flow_keys, **head)
        same(c.error(), (refusal, False))


@rule("5.13 5.15", payload_max="64KiB")
def a_payload_over_the_limit_does_not_refuse_its_neighbours(_: World, c: Client) -> None:
    payloads = [b"x", bytes(65537), b"x"]
    same(submit(c, "", payloads, "abc"), [(1, False), ("TOO_BIG", False), (2, False)])
    same(submit(c, "abc", payloads), [(3, False), ("TOO_BIG", False), (4, False)])


@rule("5.15")
def one_delivery_has_several_flow_keys_but_one_head(w: World, c: Client) -> None:
    submit(c, "", [b"1", b"2", b"3"], "abc")
    submit(c, "", [b"4", b"5"], "de", trace="other")
    worker = w.client(features=15 | KEYS).work()
    frames = [worker.expect("DELIVER") for _ in range(2)]
    same([([item["task"] for item in m["items"]], bytes(m["flow_keys"]), m.payload[:len(m["items"])]) for m in frames],
         [([1, 2, 3], packed("abc"), b"123"), ([4, 5], packed("de"), b"45")])
