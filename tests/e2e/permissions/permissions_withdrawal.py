"""Rights that end, for the permission property test: an administrator withdraws them, or a token's lifetime is over."""

import contextlib
import time
from typing import Any

from broker import wait_until
from permissions_marker import Tape, connect
from permissions_step import Actor
from permissions_world import HOUR_MS, OTHER_VNET, VNET, Family, World, publish
from rules import Table, code, same, spec, specs
from wire import Closed

WAYS = "deny", "disable", "leave the vnet", "remove"


class Loan:
    """A principal sets up everything that acts later. Then it loses its right, and the objects get markers.

    With `deny`, that is the principal of the run, and the family is denied to it from then on. The other ways end all rights, so they use
    a principal of their own."""

    def __init__(self, world: World, actor: Actor, way: str) -> None:
        self.world, self.way, number = world, way, next(world.numbers)
        self.actor = actor if way == "deny" else Actor(world, f"borrower{number}", world.principal(f"borrower{number}"))
        lent, self.mine = (f"{'open' if way == 'deny' else 'pay'}.{word}{number}x" for word in ("lent", "mine"))
        self.family = Family(world, f"withdrawn-{number}", f"{lent}.job", f"{lent}.job", lent, denied=False)
        self.tape = Tape()
        self.sessions = [connect(world.broker.port, self.tape, token=self.actor.token, vnet=VNET, client="open.borrower") for _ in range(3)]
        self.set_up()
        self.withdraw()
        self.family.denied = True
        self.actor.shown.clear()
        self.before = self.counts()
        world.ops.do("ScheduleAdd", f"{lent}.clock", spec=spec("ScheduleInfo", every_ms=1000, head=spec("TaskHead", type=f"{lent}.clock")))
        self.plant()

    def set_up(self) -> None:
        f, (reader, worker, caller), actor = self.family, self.sessions, self.actor
        self.awaited, self.streamed = f.take("awaited"), f.take("streamed")
        for number in range(6):
            f.keeper.settle("Reject", f.take(f"letter{number}"))
        reader.do("SubscriptionAdd", self.mine, text=f.event)
        reader.do("QueueBind", self.mine, text=f"{f.subject}.bound")
        same(code(reader.subscribe(f.pattern)), "OK")
        reader.send("AWAIT", tasks=[self.awaited["task"], f.held], want_updates=True)
        reader.send("WATCH", watch=1, service=f.service)
        worker.entries({"service": f.type, "credit": 50}, {"service": f.unused})
        self.provider = f.provider
        caller.ring(service=f.service, deadline_ms=HOUR_MS // 2)
        self.call = self.provider.asked()
        for path in f"/v1/events?type={f.pattern}", f"/v1/tasks/{self.streamed['task']}/updates":
            same(actor.stream(path), 200)
        self.streams = actor.streams[-2:]
        del actor.streams[-2:]
        login = actor.http("POST", "/v1/login", {"token": actor.token}, headers={"X-Hillock": "1"})
        self.cookie = {"Cookie": login.headers["Set-Cookie"].split(";")[0]}
        publish(f.ops, f.event, f.data("event"))
        f.ops.put(f"{f.subject}.bound")
        same(reader.event(), f.data("event"))
        wait_until(lambda: self.counts()["tasks in its queue"] == 2, "the event and the bound task, while they are allowed")
        reader.do("QueueCreate", f"{self.mine}.timed")
        reader.do("ScheduleAdd", self.mine, spec=spec("ScheduleInfo", every_ms=1000,
                                                      head=spec("TaskHead", type=f"{f.subject}.timed", queue=f"{self.mine}.timed")))
        reader.do("RedriveStart", spec=spec("RedriveInfo", queue=f.queue, rate=2))

    def withdraw(self) -> None:
        ops, name = self.world.ops, self.actor.name
        if self.way == "deny":
            self.world.rule(name, self.family.pattern, verbs=255, deny=True)
        elif self.way == "remove":
            ops.do("PrincipalRemove", name)
        else:
            change: Table = {"set": 8, "disabled": True} if self.way == "disable" else {"set": 4, "vnets": [OTHER_VNET]}
            ops.do("PrincipalSet", name, spec=spec("AccessInfo", **change))
        ops.do("QueueCreate", f"{self.family.subject}.barrier")  # what was proposed before the withdrawal has now been applied

    def counts(self) -> dict[str, int]:
        def count(queue: str, field: str) -> int:
            return sum(row[field] for row in self.world.ops.ask("QueueShow", name=queue)["queues"] or [])
        return {"tasks in its queue": count(self.mine, "submitted_total"), "dead letters": count(self.family.queue, "dead"),
                "tasks of its schedule": count(f"{self.mine}.timed", "submitted_total")}

    def plant(self) -> None:
        f = self.family
        self.provider.answer(self.call, f.data("answer"))
        f.session(f"{f.subject}.late").entries({"service": f.service, "params": f'note="{f.text("parameter")}"'})
        f.session(f"{f.subject}.caller").ring(service=f.unused, payload=f.data("call"), deadline_ms=HOUR_MS // 2, wait=True)
        f.ops.put(f"{f.subject}.bound", payload=f.data("bound-payload"))
        f.submit("payload")
        for ref in self.awaited, self.streamed:
            f.finish(ref)
        self.stir()

    def stir(self) -> None:
        self.family.stir()
        publish(self.family.ops, self.family.event, self.family.data("event"))

    def check(self) -> None:
        """Waits until a schedule that the administrator added after the withdrawal has fired, so the principal's was due too."""
        ops, what = self.world.ops, f"after the withdrawal ({self.way})"
        wait_until(lambda: specs(ops.do("ScheduleShow", f"{self.family.subject}.clock"), "ScheduleInfo")[0]["fired_total"], "a second")
        assert self.counts() == self.before, f"{what}, {self.before} has become {self.counts()}"
        for session in self.sessions:
            with contextlib.suppress(Closed, OSError):
                session.sync()
            session.close()
        self.actor.streams += self.streams
        self.actor.http("GET", f"/v1/tasks/{self.awaited['task']}/result", headers=self.cookie)
        leaks = self.tape.leaks(self.world.markers) + self.actor.tape.leaks(self.world.markers) + self.actor.listen()
        assert not leaks, f"{what}, the principal has received {', '.join(leaks)}"
        owners = [(topic.get("owner"), bool(topic.get("suspended"))) for topic in ops.do("TopicList", self.mine)["topics"]]
        assert owners == [(self.actor.name, True)] * 2, f"{what}, its subscription and binding show (owner, suspended) {owners}"
        if self.way != "deny":
            self.actor.close()


class ShortToken:
    """A token with a short lifetime, and the tokens and the cookie that were made from it in each way there is."""

    def __init__(self, world: World, name: str) -> None:
        self.world, lifetime_ms = world, 1000
        while not self.derive(Actor(world, name, world.new_token(name, lifetime_ms))):
            assert time.time() * 1000 >= self.ends_ms, "a token that is still valid cannot be exchanged"
            lifetime_ms *= 2  # the machine was too slow

    def derive(self, actor: Actor) -> bool:
        self.actor, self.ends_ms, self.tokens = actor, actor.ends_ms, list[str]()
        ways: list[Any] = [lambda: specs(actor.connect().do("AccessToken"), "AccessInfo")[0]["secret"],
                           lambda: actor.http("POST", "/v1/tokens/access?lifetime=1h").json["secret"],
                           lambda: actor.http("POST", "/_worker/auth/token").json["access_token"]]
        try:
            for way in ways:
                actor.token = way()
                self.tokens.append(actor.token)
            login = actor.http("POST", "/v1/login", {"token": actor.token}, headers={"X-Hillock": "1"})
            self.cookie = {"Cookie": login.headers["Set-Cookie"].split(";")[0]}
        except (AssertionError, AttributeError, KeyError, Closed, OSError):
            return False
        return True

    def check(self) -> None:
        wait_until(lambda: time.time() * 1000 > self.ends_ms + 100, "the end of the token")
        for number, token in enumerate(self.tokens):
            with self.actor.connect(token=token) as client:
                assert client.welcome.kind == "ERROR", f"derived token {number} outlives its source"
        wait_until(lambda: self.actor.http("GET", "/v1/queues", headers=self.cookie).status == 401, "the end of the cookie's login")
        self.actor.close()
