"""Rules of docs/protocol.md on gateways, and on the questions of a console. See conformance.py."""

from typing import Any

from rules import Client, World, code, pick, rule, same, spec, specs


def principal(c: Client, name: str, **what: Any) -> str:
    return specs(c.do("PrincipalAdd", name, spec=spec("AccessInfo", with_token=True, **what)), "AccessInfo")[0]["secret"]


@rule("15.10", login_failures_max=2)
def a_peer_over_tcp_is_not_believed_and_its_wrong_tokens_hold_nobody_back(w: World, c: Client) -> None:
    worker, welcome = w.greet(peer="192.0.2.1:9")
    same((welcome["features"] & 32, welcome["open"]), (32, True))
    assert worker.work().do("WorkerList")["workers"][0]["address"].startswith("127.0.0.1:")
    for bad in ('a"b', "a\nb", "a b", "a" * 128):
        same(code(w.greet(peer=bad)[1]), "INVALID_INPUT")
    token = principal(c, "ops", admin=True)
    same({code(w.greet(peer="192.0.2.1:9", token="-")[1]) for _ in range(12)}, {"PERMISSION"})
    same(pick(w.greet(peer="192.0.2.2:9", token=token)[1], "principal open"), ("ops", False))
    assert "RESOURCE_EXHAUSTED" in {code(w.greet(token="-")[1]) for _ in range(12)}
    same(w.greet(peer="192.0.2.2:9", token=token)[1].get("principal"), "ops")


@rule("15.1")
def only_an_administrator_gets_the_token_of_a_certificate(w: World, c: Client) -> None:
    ops = w.client(token=principal(c, "ops", admin=True, certificates=["ops.example"]))
    principal(ops, "ann", certificates=["ann.*"])
    ann, welcome = w.greet(token=specs(ops.do("CertificateToken", "ann.example"), "AccessInfo")[0]["secret"])
    same(welcome["principal"], "ann")
    same(code(ann.ask("CertificateToken", name="ops.example")), "PERMISSION")
    ops.do("PrincipalSet", "ann", spec=spec("AccessInfo", set=8, disabled=True))
    same(code(ann.expect("GOODBYE")), "PERMISSION")
    same({code(ops.ask("CertificateToken", name=name)) for name in ("ann.example", "ops", "")}, {"NOT_FOUND"})


@rule("9.1")
def a_search_is_bounded_and_all_its_filters_hold_after_a_restart(w: World, c: Client) -> None:
    first = c.put("a", 1000)
    member, keyed = c.put("b.x", group="g"), c.put("b.y", key="k")
    w.client(vnet="other").put("b.z", key="k")
    w.restart()
    c = w.client()
    page, at = c.do("TaskFind", key="k"), c.show(keyed)["submitted_ms"]
    same(pick(page, "count next"), (0, first + 1000))

    def found(**filters: Any) -> list[int]:
        return [task["task"] for task in c.do("TaskFind", cursor=page["next"], **filters)["tasks"] or []]
    same((found(type="b.*"), found(type="b"), found(group="g"), found(group="g", key="k")), ([member, keyed], [], [member], []))
    same(found(key="k", from_ms=at - 100, to_ms=at + 100), [keyed])
    same(found(key="k", from_ms=at + 100) + found(key="k", to_ms=at - 100), [])


@rule("9.1")
def why_tells_the_last_failure_of_a_dead_letter(w: World, c: Client) -> None:
    task = c.put(max_attempts=1)
    w.broker.run("work", "t", "--count", 1, "--exec", "echo no disk >&2; exit 1", status=None)
    state, cause, text = c.outcome(task)
    for _ in range(2):
        reason, = specs(w.client().do("TaskWhy", tasks=[task]), "WhyReason")
        same(pick(reason, "text code value"), ("dead", cause, text.decode()))
        assert state == "Dead" and text and reason["worker"] and reason["at_ms"], reason
        w.restart()
