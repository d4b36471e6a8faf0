"""The rows of the permission property test for frames. The build fails if a kind of frame has none."""

from typing import Any, Callable

from permissions_step import Row, Step, rows
from permissions_world import BLOB, BLOB_FLAG, HOUR_MS, OTHER_VNET, leave, publish, upload
from rules import Client, code, spec
from wire import STATES, crc32c

Run = Callable[[Step], str]


def arrived(client: Client, *kinds: str, wait: bool = False) -> str:
    """Whether such a frame has come. Only what is allowed is waited for."""
    client.sync()
    return "OK" if (client.expect(*kinds) if wait else client.receive(kinds, 0)) else "nothing came"


# ---- sessions

def hello_with_the_identity(s: Step) -> str:
    identity = s.a.identity if s.a.denied else s.own.unused
    client = s.session(identity=identity, force=True)
    return s.outcome(client.welcome if client.welcome.kind == "ERROR" else client.entries({"service": s.own.type}))


def hello_with_the_session(s: Step) -> str:
    client = s.session(session=s.a.keeper.session, resume=True) if s.a.denied else s.session()
    assert not client.welcome.get("resumed"), "it has resumed the session of another principal"
    return "OK" if client.welcome.kind == "WELCOME" else s.outcome(client.welcome)


def hello_again(s: Step) -> str:
    """Later steps use a session of the newest derived token."""
    leave(s.c)
    s.actor.client = s.actor.connect()
    return "OK" if s.actor.client.welcome.kind == "WELCOME" else s.outcome(s.actor.client.welcome)


def hello_elsewhere(s: Step) -> str:
    assert s.session(vnet=OTHER_VNET).welcome.kind == "ERROR", "it has logged in to the other vnet"
    return "OK"


def harmless(kind: str, **fields: int) -> Run:
    def run(s: Step) -> str:
        s.c.send(kind, **fields)
        s.c.sync()
        return "OK"
    return run


def goodbye(s: Step) -> str:
    leave(s.session())
    return "OK"


def not_from_a_client(kind: str) -> Run:
    def run(s: Step) -> str:
        client = s.session()
        client.send(kind)
        assert code(client.expect("ERROR")) == "UNKNOWN_KIND", f"the broker accepts {kind} from clients, so it needs a row of its own"
        return "OK"
    return run


# ---- tasks

def submit(s: Step, type: str, payload: bytes = b"{}", kind: int = 0, **head: Any) -> str:
    s.c.submit(s.c.producer, s.c.seq, [payload], resolved_below=s.c.seq, type=type, payload=kind, want_result=True, **head)
    s.c.seq += 1
    answer = s.c.expect("CONFIRMS", "ERROR")
    s.said = answer["text"]
    return code(answer["runs"][0] if answer.kind == "CONFIRMS" else answer)


def then_download(use: Callable[[Step, bytes], str]) -> Run:
    """Naming a blob in something of its own must not open the blob to the principal."""
    def run(s: Step) -> str:
        outcome = use(s, s.a.blob)
        return outcome if s.download(s.a.blob) == "OK" or outcome != "OK" else "not readable"
    return run


def submit_child(s: Step) -> str:
    s.c, ref = (s.c, s.a.lease) if s.a.denied else s.leased()
    return submit(s, s.own.type, parent=ref["task"])


def wait(s: Step) -> str:
    tasks = s.a.tasks if s.a.denied else [s.a.done]
    s.c.send("AWAIT", tasks=tasks, want_updates=True)
    while tasks[0] not in (items := {item["task"]: item for item in s.c.expect("RESULTS")["items"]}):
        pass
    assert not s.a.denied or items[tasks[0]]["state"] == STATES["Unknown"], "it is told the state of a denied task"
    return code(items[tasks[0]])


def forget(s: Step) -> str:
    s.c.send("FORGET", tasks=[s.a.ready])
    s.c.sync()
    return "OK"


def serve(service: Callable[[Step], str], by_queue: bool = False, credit: bool = False) -> Run:
    def run(s: Step) -> str:
        worker, name = s.session(), s.a.ready and service(s)
        outcome = s.outcome(worker.entries({"service": name, "by_queue": by_queue, "credit": 0 if credit else 50,
                                            "params": f'keeper="{s.a.label}"'}))
        if credit:
            worker.send("CREDIT", items=[{"entry": 1, "credit": 50}])
        return arrived(worker, "DELIVER", wait=s.must_work) if outcome == "OK" else outcome
    return run


def serve_calls(s: Step) -> str:
    """A denied family has a call that waits for this service."""
    worker = s.session()
    outcome = s.outcome(worker.entries({"service": s.a.unused}))
    worker.sync()
    return outcome


def serve_with_the_lease(s: Step) -> str:
    return s.outcome(s.session().entries({"service": s.own.type}, held=[s.a.lease] if s.a.denied else None))


def report(verb: str) -> Run:
    def run(s: Step) -> str:
        worker, ref = (s.c, s.a.lease) if s.a.denied else s.leased()
        return worker.settle(verb, ref, b"" if verb == "Release" else b"forged")[0]
    return run


def complete_with(s: Step, blob: bytes) -> str:
    worker, ref = s.leased()
    return worker.settle("Complete", ref, blob, flags=BLOB_FLAG)[0]


# ---- events

def subscribe(pattern: Callable[[Step], str], **more: Any) -> Run:
    """The subscription stays, and gets the events of later steps."""
    def run(s: Step) -> str:
        s.c.waiting.clear()
        return s.outcome(s.c.subscribe(s.a.retained and pattern(s), s.id, retained=True, **more))
    return run


def subscribe_to_all(s: Step) -> str:
    s.c.subscribe("*", s.id, retained=True)
    s.c.subscribe("hillock.sys.*", s.id + 1000000)
    return "OK"


def unsubscribe(s: Step) -> str:
    s.c.subscribe(s.a.event, s.id)
    s.c.send("UNSUBSCRIBE", subscription=s.id)
    return s.outcome(s.c.expect("SUBSCRIBED", "ERROR"))


def event_credit(s: Step) -> str:
    client = s.session()
    client.subscribe(s.a.retained, credit=0, retained=True)
    client.send("EVENT_CREDIT", items=[{"entry": 1, "credit": 9}])
    return arrived(client, "EVENTS", wait=s.must_work)


def interest(s: Step) -> str:
    client = s.session()
    client.send("INTEREST", correlation=1, type=s.a.event, query=True, number=1)
    client.send("REQUEST", verb=0)
    answer = client.expect("REPLY", "ERROR")
    return "OK" if answer.kind == "REPLY" else s.outcome(answer)


# ---- directory and calls

def watch(service: Callable[[Step], str], end: bool = False) -> Run:
    def run(s: Step) -> str:
        client = s.session()
        client.send("WATCH", watch=s.id, service=service(s))
        while (answer := client.expect("CHANGES", "ERROR")).kind == "CHANGES" and not answer["end"]:
            pass
        if end:
            client.send("UNWATCH", watch=s.id)
        client.sync()
        return "OK" if answer.kind == "CHANGES" else s.outcome(answer)
    return run


def ring(s: Step, payload: bytes = b"{}", kind: int = 0, type: str = "", **where: Any) -> Client:
    caller = s.session()
    caller.send("CALL", payload, first=1, deadline_ms=HOUR_MS // 2, sizes=[len(payload)], crc=crc32c(payload),
                head=spec("EventHead", type=type or s.own.service, payload=kind), **where)
    caller.sync()
    return caller


def call(where: Callable[[Step], dict[str, Any]]) -> Run:
    def run(s: Step) -> str:
        provider = s.a.provider
        caller = ring(s, **where(s))
        if s.a.denied:
            return arrived(caller, "INVOKE")
        provider.answer(provider.asked(), s.a.data("answer"))
        return code(caller.answered())
    return run


def call_with(s: Step, blob: bytes) -> str:
    provider = s.own.provider
    ring(s, blob, BLOB, service=s.own.service)
    return arrived(provider, "INVOKE", wait=s.must_work)


def answer(s: Step) -> str:
    if s.a.denied:
        s.c.answer(s.a.open_call, b"forged")
        return arrived(s.c, "INVOKE")
    holder, caller = s.session(), s.own.session("open.caller")
    if s.outcome(holder.entries({"service": s.own.service})) != "OK":
        return "PERMISSION"
    caller.ring(service=s.own.service)
    holder.answer(holder.asked())
    return code(caller.answered())


def call_cancel(s: Step) -> str:
    provider = s.a.provider
    caller = ring(s, service=s.a.service)
    caller.send("CALL_CANCEL", calls=[1, 2, *([s.a.open_call] if s.a.denied else [])])
    caller.sync()
    return "denied" if s.a.denied else arrived(provider, "CALL_CANCEL", wait=True)


def bind(end: bool) -> Run:
    def run(s: Step) -> str:
        client = s.session()
        client.send("BIND", binding=1, service=s.a.provider and s.a.service, min=1, desired=1)
        outcome = s.outcome(client.expect("BINDING", "ERROR"))
        if end:
            client.send("UNBIND", binding=1)
        client.sync()
        return outcome
    return run


# ---- blobs

def put_by_digest(s: Step, blob: bytes) -> str:
    """Claims to have the content, but sends none."""
    client = s.session()
    client.send("BLOB_PUT", upload=1, digest=blob[:32], size=int.from_bytes(blob[32:], "little"))
    return s.outcome(client.expect("BLOB_STATE"))


def end_with_the_digest(s: Step, blob: bytes) -> str:
    """Sends other bytes under the blob's digest."""
    if not s.a.denied:
        return s.outcome(upload(s.c, s.own.data("waiting-payload")))
    client, size = s.session(), int.from_bytes(blob[32:], "little")
    client.send("BLOB_PUT", upload=1, size=size)
    while code(state := client.expect("BLOB_STATE")) == "OK" and state["credit"] < size:
        pass
    client.send("BLOB_CHUNK", bytes(size), upload=1, size=size)
    client.send("BLOB_END", upload=1, digest=blob[:32], size=size)
    while code(state) == "OK" and not state["stored"]:
        state = client.expect("BLOB_STATE")
    return s.outcome(state)


def get_every_blob(s: Step) -> str:
    return [s.download(blob) for blob in (s.a.handles if s.a.denied else [s.a.blob, s.a.result_blob])][-1]


def get_more(s: Step) -> str:
    client = s.session()
    client.send("BLOB_GET", read=1, digest=s.a.blob[:32], credit=0)
    client.send("BLOB_MORE", read=1, credit=1 << 20)
    return s.downloaded(client)


FROM_THE_BROKER = """
    WELCOME ERROR CONFIRMS RESULTS UPDATES DELIVER REPORTED SIGNALS REPLY CHANGES SUBSCRIBED PUBLISHED EVENTS INVOKE BINDING CALL_CREDIT
    BLOB_STATE BLOB_DATA""".split()

FRAMES: dict[str, list[Row]] = {
    **{kind: rows(not_from_a_client(kind)) for kind in FROM_THE_BROKER},
    "HELLO": rows(hello_with_the_identity, hello_with_the_session, hello_again, hello_elsewhere),
    "PING": rows(harmless("PING", echo=1)),
    "PONG": rows(harmless("PONG", echo=1)),
    "MOVE": rows(harmless("MOVE", stage=1)),
    "GOODBYE": rows(goodbye),
    "REQUEST": [],  # see permissions_verbs.py
    "SUBMIT": rows(lambda s: submit(s, s.a.alias, queue=s.b.queue),
                   lambda s: submit(s, s.b.type, queue=s.a.paused_queue),
                   lambda s: submit(s, s.a.alias),
                   lambda s: submit(s, s.own.type, group=s.a.group),
                   lambda s: submit(s, s.own.type, after_group=s.a.group),
                   lambda s: submit(s, s.own.type, after=[s.a.done]),
                   submit_child, then_download(lambda s, blob: submit(s, s.own.type, blob, BLOB))),
    "AWAIT": rows(wait),
    "FORGET": rows(forget),
    "SERVE": rows(serve(lambda s: s.a.queue, by_queue=True), serve(lambda s: s.a.alias), serve_calls, serve_with_the_lease),
    "CREDIT": rows(serve(lambda s: s.a.queue, by_queue=True, credit=True)),
    "REPORT": rows(report("Complete"), report("Yield"), report("Release"), then_download(complete_with)),
    "WATCH": rows(watch(lambda s: s.a.provider and s.a.service), watch(lambda _: "")),
    "UNWATCH": rows(watch(lambda s: s.a.queue, end=True)),
    "SUBSCRIBE": rows(subscribe(lambda s: s.a.pattern), subscribe(lambda s: s.a.event), subscribe_to_all),
    "UNSUBSCRIBE": rows(unsubscribe),
    "EVENT_CREDIT": rows(event_credit),
    "PUBLISH": rows(lambda s: s.outcome(publish(s.c, s.a.event, b"forged", retain=True)),
                    then_download(lambda s, blob: s.outcome(publish(s.c, s.own.event, blob, BLOB, retain=True)))),
    "INTEREST": rows(interest),
    "CALL": rows(call(lambda s: {"service": s.a.service}), call(lambda s: {"service": s.a.service, "all": True}),
                 call(lambda s: {"session": s.a.provider.welcome["address"], "entry": 1}), then_download(call_with)),
    "ANSWER": rows(answer),
    "CALL_CANCEL": rows(call_cancel),
    "BIND": rows(bind(end=False)),
    "UNBIND": rows(bind(end=True)),
    "BLOB_PUT": rows(then_download(put_by_digest)),
    "BLOB_CHUNK": rows(lambda s: s.outcome(upload(s.c, s.own.data("upload")))),
    "BLOB_END": rows(then_download(end_with_the_digest)),
    "BLOB_GET": rows(get_every_blob),
    "BLOB_MORE": rows(get_more),
}
