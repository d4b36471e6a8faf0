"""The sessions that a gateway keeps for HTTP workers: rules 7.15 and 7.16 of docs/protocol.md."""

from broker import wait_until
from rules import Client, Table, World, code, pick, rule, same
from rules_admin import Realm
from wire import crc32c

POLLS, LEASES_ONLY = 15 | 1 << 26 | 1 << 32, 15 | 1 << 26 | 1 << 33


def ask_for_a_task(poller: Client, credit: int) -> Table:
    poller.send("CREDIT", correlation=5, items=[{"entry": 1, "credit": credit}])
    return poller.expect("DELIVER", "REPLY")


def detach(poller: Client, ref: Table) -> None:
    poller.send("REPORT", b"12345678", correlation=7, items=[{"ref": ref, "verb": 1, "flags": 128, "size": 8}], crc=crc32c(b"12345678"))
    same(code(poller.expect("REPLY")), "OK")


@rule("7.15")
def the_reply_to_credit_follows_its_tasks(w: World, c: Client) -> None:
    for name, head in ("plain", {}), ("once", {"redelivery": 2}):
        c.put(name, **head)
        poller = w.client(features=POLLS).work(name, credit=0)
        same(poller.welcome["features"] >> 32, 1)
        same((ask_for_a_task(poller, 2).kind, code(poller.expect("REPLY"))), ("DELIVER", "OK"))
        same(ask_for_a_task(poller, 0).kind, "REPLY")

    plain = w.client().work(credit=0)
    plain.send("CREDIT", correlation=5, items=[{"entry": 1, "credit": 1}])
    plain.none("REPLY")


@rule("7.15")
def sessions_that_poll_under_one_name_are_one_worker(w: World, c: Client) -> None:
    task = c.put()
    first, _ = (w.client(features=POLLS, client="w1").work(credit=1) for _ in range(2))
    detach(first, first.ref())
    first.send("GOODBYE")
    first.ends()

    same([pick(row, "name leased credit") for row in c.do("WorkerList")["workers"]], [("w1", 1, 1)])
    same(c.do("WorkerKick", "w1")["count"], 1)
    wait_until(lambda: c.show(task)["failed"] == 1, "the attempt has failed")


@rule("7.16")
def a_session_between_polls_makes_room(w: World, c: Client) -> None:
    realm = Realm(w, c)
    (w.data.parent / "token").write_text(realm.tokens["ops"])
    w.broker.run("principal", "set", "ann", "--limit", "sessions=1", "--token-file", w.data.parent / "token")
    poller = realm.enter("ann", features=POLLS).work(credit=1)
    same(code(w.greet(token=realm.tokens["ann"])[1]), "RESOURCE_EXHAUSTED")

    first, second = (realm.enter("ann", features=LEASES_ONLY) for _ in range(2))
    same((code(second.offer()), code(second.entries({}))), ("PERMISSION", "PERMISSION"))
    realm.enter("ann", features=LEASES_ONLY)
    same(code(first.expect("GOODBYE")), "RESOURCE_EXHAUSTED")

    poller.work(credit=0)
    realm.enter("ann")
    same(code(poller.expect("GOODBYE")), "RESOURCE_EXHAUSTED")


@rule("7.16", sessions_max=32, conns_max=32)
def the_sessions_of_lost_gateways_make_room_at_the_brokers_limit(w: World, c: Client) -> None:
    for _ in range(40):
        w.client(features=POLLS).work(credit=1).close()
        c.sync()
    same({stat["name"]: stat["value"] for stat in c.do("Stats")["stats"]}["sessions"] <= 32, True)
