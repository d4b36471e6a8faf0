"""The permission property test. A restricted principal uses every verb, frame and route in a random order, and these must hold:

1. Nothing that it receives contains a marker (permissions_marker.py).
2. The administrator's snapshot of the denied objects does not change.
3. Each row of a list passes its `show`.
4. After a right is withdrawn, what the principal has set up with it stops (permissions_withdrawal.py).
5. A derived token ends no later than its source.
6. Each change that succeeds has a line in the audit log.
7. Each row succeeds on allowed objects, so a refusal is no accident of the test.

PERMISSIONS_SEED sets the seed. PERMISSIONS_CHECK_EVERY=1 compares the snapshot after each step, to find the step that changed it."""

import dataclasses
import json
import os
import pathlib
import random
import re
import shutil
import tempfile
from typing import Any, Callable, Iterator

from broker import wait_until
from permissions_frames import FRAMES
from permissions_marker import SECRET
from permissions_routes import ROUTES
from permissions_step import Actor, Row, Step
from permissions_verbs import VERBS
from permissions_withdrawal import WAYS, Loan, ShortToken
from permissions_world import HOUR_MS, OTHER_VNET, VNET, Family, World
from wire import Closed

ROWS = [(name, number, row) for table in (VERBS, FRAMES, ROUTES) for name, ways in table.items() for number, row in enumerate(ways)]
CHECK_EVERY = int(os.environ.get("PERMISSIONS_CHECK_EVERY", "400"))
ALL_VERBS = 255


def families(world: World, labels: str) -> list[Family]:
    """The rules of DENIED match `pay.*`, `vault.*`, `hr.*`, `law.*` and `ledger`."""
    def make(label: str) -> Family:
        hidden = world.markers.name(f"an object of the family {label}")
        ways: dict[str, dict[str, Any]] = {
            "queue": {"type": "plain.job", "queue": f"vault.{hidden}", "subject": f"vault.{hidden}", "prefix": f"any.{hidden}"},
            "exact": {"type": "ledger", "queue": "ledger"},
            "type": {"type": f"pay.{hidden}", "queue": f"pay.{hidden}"},
            "bound": {"type": f"hr.{hidden}", "queue": "staff", "route": "bound", "prefix": f"any.{hidden}"},
            "unbound": {"type": f"law.{hidden}", "queue": "former", "route": "unbound", "shared": True},
            "elsewhere": {"type": f"pay.{hidden}", "queue": "mixed", "prefix": f"any.{hidden}", "shared": True,
                          "worker": "any.worker"},  # it may be seen, because it serves an allowed queue
            "alias": {"type": "pay.card", "queue": "pay.card", "route": "alias", "alias": "old.card"},
            "vnet": {"type": "open.twin", "queue": "open.twin", "subject": "open.twin", "vnet": OTHER_VNET},
            "others": {"type": "open.others", "queue": "open.others", "prefix": "open.others", "shared": True},
        }
        return Family(world, label, **{"subject": f"pay.{hidden}", **ways[label]})
    return [make(label) for label in labels.split()]


@dataclasses.dataclass(frozen=True)
class Profile:
    """`rules` has a target and the rest of each rule. `may` says whether the rows of a verb, frame or route succeed on allowed objects."""

    name: str
    rules: list[tuple[str, dict[str, Any]]]
    families: str
    may: Callable[[str, int], bool]
    home: str = VNET
    controls: bool = False  # it may change the denied objects and store their names, so only the secrets are checked
    sees_names: bool = False  # only the secrets are checked, but it must change nothing


DENY = {"verbs": ALL_VERBS, "deny": True}
DENIED = Profile("denied", [(target, DENY) for target in ("pay.*", "vault.*", "hr.*", "law.*", "ledger")],
                 "queue exact type bound unbound elsewhere alias vnet", lambda *_: True)
ONLY = Profile("only", [("*", DENY), ("open.*", {"verbs": ALL_VERBS - 128})], "type vnet",
               lambda name, _: not re.match(r"Blob(Pin|Unpin|Remove)|(POST|DELETE) /v1/blobs/\{", name))  # these need `control` on `*`
OF_A_GUEST = {("SUBMIT", 2), ("SUBMIT", 7), ("AWAIT", 0), ("TaskPeek", 0), ("TaskCancel", 0), ("CALL", 0), ("BLOB_GET", 0),
              ("GET /v1/tasks/{id}/result", 1)}
GUEST = Profile("guest", [("open.*", {"use": True})], "others type", lambda *row: row in OF_A_GUEST, home="home")
# It may submit to and control the denied objects, but not serve, subscribe, call or see. So it can rebind, redrive and reschedule them.
BLIND = Profile("blind", [(target, {"verbs": 2 | 8 | 16 | 32, "deny": True}) for target, _ in DENIED.rules], DENIED.families,
                DENIED.may, controls=True)
FIGURES = re.compile(r"Queue(List|Show|Demand|Activity)|Worker(List|Show)|TopicList")
MONITOR = Profile("monitor", [("*", DENY), ("*", {"monitor": True})], DENIED.families, lambda name, _: bool(FIGURES.fullmatch(name)),
                  sees_names=True)
DESTROYS = re.compile("cancel|purge|kick|stop|drain|interrupt|move|delete|erase|rerun", re.I)
# These come last, because they delete the denied blobs that no task holds any more, and the records of the denied tasks that are done.
COLLECTS, COMPACTS = ("BlobCollect", "POST /v1/blobs/gc"), ("Compact", "POST /v1/compact")


def differences(before: Any, after: Any, path: str) -> Iterator[str]:
    if isinstance(before, dict) and isinstance(after, dict):
        for key in before:
            yield from differences(before[key], after.get(key), f"{path}, {key}")
    elif isinstance(before, list) and isinstance(after, list) and len(before) == len(after):
        for number, pair in enumerate(zip(before, after)):
            yield from differences(*pair, f"{path}[{number}]")
    elif before != after:
        yield f"{path}: {before!r:.300} has become {after!r:.300}"


def names(line: dict[str, Any], about: str) -> bool:
    return re.search(rf"(?<![a-z0-9]){re.escape(about)}", json.dumps([line.get(field) for field in ("what", "object", "args")])) is not None


class Run:
    def __init__(self, scratch: pathlib.Path, profile: Profile, seed: int) -> None:
        self.profile, self.random, self.world = profile, random.Random(seed), World(scratch)
        self.history: list[str] = []
        self.audited: list[tuple[str, str, str]] = []  # who, what the line must name, the step
        self.denied = families(self.world, profile.families)
        for family in self.denied:
            family.plant()
        token = self.world.principal(profile.name, profile.home, lifetime_ms=HOUR_MS * 3 // 4)
        for target, rule in profile.rules:
            self.world.rule(profile.name, target, **rule)
        self.actor = Actor(self.world, profile.name, token)
        self.root = Actor(self.world, "root", self.world.principal("root", admin=True))
        self.uploader = self.actor.connect()
        self.before = self.snapshot()
        self.loans: list[Loan] = []
        self.aimless: set[Row] = set()

    def snapshot(self) -> dict[str, Any]:
        return {family.label: family.snapshot() for family in self.denied}

    def no_leaks(self, leaks: list[str]) -> None:
        only_secrets = self.profile.controls or self.profile.sees_names
        leaks = [leak for leak in leaks if SECRET in leak and "digest" not in leak or not only_secrets]
        leaks = [leak for leak in leaks if not (self.profile is MONITOR and leak.endswith("-parameter"))]  # they describe a worker
        assert not leaks, f"the principal has received {', '.join(leaks[:6])}"

    def check(self) -> None:
        try:
            for each in *self.denied, *self.loans:
                each.stir()
            after = self.snapshot()
        except (Closed, ConnectionError) as error:
            raise AssertionError("the session of a denied worker has ended") from error
        self.actor.client.sync()
        self.no_leaks(self.actor.tape.leaks(self.world.markers) + self.actor.listen())
        changes = [] if self.profile.controls else list(differences(self.before, after, "denied"))
        assert not changes, "\n".join(changes[:8])

    def step(self, name: str, number: int, row: Row, a: Family | None, b: Family | None) -> None:
        """None stands for a new allowed family. An administrator runs the allowed step of an administrator's row."""
        if a and (row in self.aimless or self.profile.controls and DESTROYS.search(name)):
            return
        if not a and self.profile is MONITOR and not self.profile.may(name, number):  # no object is allowed for this row
            return
        own = self.world.allowed(self.uploader, self.profile is GUEST)
        actor = self.root if row.admin and not a else self.actor
        step = Step(actor, own, a or own, b or own, row.works and self.profile.may(name, number))
        self.history.append(f"{name} (row {number}) by {actor.name}, a={step.target.label}, b={step.b.label}")
        try:
            outcome = row.run(step)
        finally:
            step.close()
        self.history[-1] += f": {outcome} {(step.said or '').strip():.200}"
        self.no_leaks(self.actor.tape.leaks(self.world.markers))
        for each in self.actor, self.root:
            each.tape.clear()
            each.client.waiting.clear()
        if a and a.shared and self.profile.controls and "pause" in name.lower():  # it may pause the queue, but no delivery would be tested
            a.ops.do("QueueResume", a.queue)
        if a and not step.aimed:
            self.aimless.add(row)
        if row.admin:
            assert (outcome == "PERMISSION") == (actor is self.actor), "only an administrator may do this"
        elif step.must_work:
            assert outcome == "OK", "it fails on allowed objects, so its refusals prove nothing"
        if step.allowed and row.changes and outcome == "OK":
            assert step.about, "the row does not say what its audit line must name"
            self.audited.append((actor.name, step.about, self.history[-1]))

    def withdraw(self) -> None:
        way = WAYS[len(self.loans) % len(WAYS)]
        self.history.append(f"the administrator withdraws a right: {way}")
        self.loans.append(Loan(self.world, self.actor, way))

    def plan(self, sweep: bool, extra: int) -> list[tuple[Any, ...]]:
        """Each row runs on allowed objects and on a denied family. With `sweep`, each verb and frame runs on every denied family."""
        choose, steps = self.random.choice, []
        for name, number, row in ROWS:
            targets = self.denied if sweep and name not in ROUTES and not row.admin else [choose(self.denied)]
            steps += [(name, number, row, a, None) for a in (None, *targets)]
        steps += [(*choose(ROWS), choose(self.denied), choose([None, *self.denied])) for _ in range(extra)]
        self.random.shuffle(steps)
        return sorted(steps, key=lambda step: (step[0] in COMPACTS, step[0] in COLLECTS))

    def missing_audit_lines(self) -> list[str]:
        """The lines must be in the order of the changes, and one line stands for one change."""
        text = (self.world.broker.data / "audit.log").read_text()
        lines = [line for line in map(json.loads, text[:text.rfind("\n")].splitlines())
                 if line.get("outcome") == "ok" and line["what"] not in ("login", "session") and line["from"]]
        missing, at = [], 0
        for who, about, step in self.audited:
            found = next((n for n in range(at, len(lines)) if lines[n]["who"] == who and names(lines[n], about)), None)
            missing += [step] if found is None else []
            at = at if found is None else found + 1
        return missing

    def check_audit(self) -> None:
        self.world.principal("last")
        wait_until(lambda: "last" in (self.world.broker.data / "audit.log").read_text()[-2000:], "the end of the audit log")
        missing = self.missing_audit_lines()
        assert not missing, "no audit line names the principal, its address and the object of:\n" + "\n".join(missing[:12])

    def run(self, sweep: bool, extra: int, withdrawals: int) -> None:
        steps, token = self.plan(sweep, extra), ShortToken(self.world, self.actor.name) if withdrawals else None
        moments = self.random.sample(range(len(steps) // 2), withdrawals)
        for number, step in enumerate(steps):
            if number in moments:
                self.withdraw()
            if step[0] in COMPACTS:
                self.check()
            self.step(*step)
            if step[0] in COMPACTS:
                self.before = self.snapshot()
            if number % CHECK_EVERY == CHECK_EVERY - 1:
                self.check()
        self.history.append("the checks at the end")
        for ended in *self.loans, *filter(None, [token]):
            ended.check()
        self.check()
        self.check_audit()


def run(scratch: pathlib.Path, profile: Profile, seed: int, sweep: bool = False, extra: int = 0, withdrawals: int = 0) -> None:
    seed = int(os.environ.get("PERMISSIONS_SEED", seed))
    memory = pathlib.Path("/dev/shm")  # on a disk, most of the time would be spent in syncs
    roomy = os.access(memory, os.W_OK) and shutil.disk_usage(memory).free > 1 << 30
    with tempfile.TemporaryDirectory(prefix="hillock_e2e_", dir=memory if roomy else scratch) as directory:
        run_and_report(Run(pathlib.Path(directory), profile, seed), seed, sweep, extra, withdrawals)


def run_and_report(test: Run, seed: int, sweep: bool, extra: int, withdrawals: int) -> None:
    try:
        test.run(sweep, extra, withdrawals)
    except Exception:
        shown = list(enumerate(test.history))[-int(os.environ.get("PERMISSIONS_STEPS", "20")):]
        print(f"PERMISSIONS_SEED={seed}, principal {test.profile.name}; the last steps:", *(f"{n:6} {text}" for n, text in shown), sep="\n")
        raise
    finally:
        for actor in test.actor, test.root:
            actor.close()
        for process in test.world.gateway, test.world.broker:
            process.kill_group()
