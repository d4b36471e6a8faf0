"""The outbox under mistakes, refusals and outages, and the operator's commands.

Usage: run.py scenarios_outbox_faults BUILD_DIR [TEST...]"""

import hashlib
import pathlib
import shutil
import signal
import subprocess

import postgres
from broker import HILLOCK, Broker, Process, Skip, contains, equal, main, wait_until
from outbox import Outbox, Relay, check_order, keys, literal, require_outbox
from outbox_servers import SlowRequests
from ports import free_port


def error_of(box: Outbox, statement: str) -> str:
    try:
        box.sql(statement)
    except AssertionError as error:
        return str(error)
    raise AssertionError(f"no error from {statement}")


def a_mistake_fails_in_the_callers_transaction(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    mistakes = {'{"prio": 1}': "unknown option", '{"priority": 32}': "0 to 31", '{"delay_ms": "1"}': "whole number", "[]": "JSON object",
                '{"after": [1]}': "cannot be used", '{"queue": "a b"}': "queue must", '{"headers": {"a": 1}}': "must be a string",
                '{"debounce": "k"}': "requires delay_ms", '{"unique": "a", "latest": "b"}': "only one", '{"run_at": "soon"}': "timestamp",
                '{"fingerprint": "18446744073709551616"}': "64 bits", '{"key_window_ms": 5}': "requires key",
                '{"requirements": "gpu =="}': "requirements", '{"requirements": "(a > 1"}': "requirements",
                '{"requirements": "a = 1"}': "requirements", '{"key": "' + "é" * 128 + '"}': "255 bytes",
                '{"key": "k", "key_window_ms": 31536000001}': "0 to 31536000000"}
    for options, words in mistakes.items():
        contains(error_of(box, f"SELECT hillock.submit('t.A', '', {literal(options)})"), words)
    contains(error_of(box, "SELECT hillock.submit('t A', '')"), "invalid type")
    contains(error_of(box, "SELECT hillock.submit('t.A', NULL)"), "NULL")
    conditions = ['gpu == "A\\"1#0" && vram_gb>=4.5e1 && has(model) && !(zone in ["a", b, 3])', "a contains x || (b glob \"*y\")",
                  "!!a != true"]
    for condition in conditions:
        box.submit("t.A", requirements=condition)
    box.submit("t.A", headers={f"h{n}": "x" * 200 for n in range(64)})
    box.relay()
    box.reaches(sent=len(conditions) + 1)


def roles_need_only_the_documented_rights_in_a_schema_of_any_name(scratch: pathlib.Path) -> None:
    box, name, quoted = Outbox(scratch), "My \"own\" o'box", '"My ""own"" o\'box"'
    box.sql(box.broker.run("outbox", "schema", "--schema", name))
    box.sql(f"CREATE ROLE app LOGIN; CREATE ROLE relay LOGIN; GRANT USAGE ON SCHEMA {quoted} TO app, relay;"
            f"ALTER ROLE relay SET default_transaction_isolation = serializable;"
            f"GRANT EXECUTE ON FUNCTION {quoted}.submit, {quoted}.status TO app")
    as_relay = box.url.replace("postgres@", "relay@")
    equal((denied := box.relay("--schema", name, url=as_relay)).end(), 5, "the exit status without rights")
    contains(denied.text, "permission denied")
    box.sql(f"GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA {quoted} TO relay")
    box.relay("--schema", name, url=as_relay)
    box.sql(f"SET ROLE app; SELECT {quoted}.submit('t.A', '1', '{{\"order_key\": \"k\"}}')")
    box.has_exactly("t.A", 1)
    contains(error_of(box, f"SET ROLE app; TABLE {quoted}.outbox"), "permission denied")
    contains(error_of(box, f"SET ROLE relay; SELECT {quoted}.submit('t.A', '')"), "permission denied")


def a_schema_in_which_every_role_can_create_functions_is_refused(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    box.sql("GRANT CREATE ON SCHEMA public TO PUBLIC")  # the default before PostgreSQL 15
    contains(error_of(box, box.broker.run("outbox", "schema", "--schema", "public")), "every role")


def it_works_in_a_database_that_publishes_all_tables(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    box.sql("CREATE PUBLICATION everything FOR ALL TABLES")
    box.relay()
    box.task_of(box.submit("t.A"))


def it_works_in_a_database_that_is_not_utf8(scratch: pathlib.Path) -> None:
    box = Outbox(scratch, encoding="LATIN1")
    (schema := scratch / "schema.json").write_text('{"required": ["価格"], "additionalProperties": {"type": "string"}}')
    box.broker.run("type", "register", "t.Order", "--schema", schema, "--policy", "verify")
    bad = box.submit("t.Order", "{}")
    box.sql(f"""SELECT hillock.submit('t.Order', '\\x{'{"価格": 1}'.encode().hex()}', '{{"priority": 1}}')""")
    box.sql("SELECT hillock.submit('t.A', '', jsonb_build_object('order_key', chr(252)))")
    box.relay()
    box.reaches(waiting=0, sent=1, failed=2)
    contains(box.status(bad)[2], "SCHEMA_MISMATCH")
    equal(box.take("t.A", 1)[0]["head"]["order_key"], "ü", "the ordering key")


def options_and_large_payloads_reach_the_worker(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    same = {"trace": "00-ab", "correlation": "c", "priority": 0, "max_attempts": 7, "execution_ms": 90000, "order_key": "o", "key": "own",
            "flow_key": "f", "cost": 3, "hot": "h", "sticky": "s"}
    first = box.submit("t.A", "one", queue="q", headers={"a": "ü"}, fingerprint="18446744073709551615", **same)
    again = box.submit("t.A", "two", queue="q", **same)
    box.sql("SELECT hillock.submit('t.Big', repeat(n::text, CASE n % 2 WHEN 1 THEN 9000000 ELSE 1 END)::bytea, '{\"order_key\": \"k\"}')"
            " FROM generate_series(1, 6) n")
    box.relay()
    equal(box.task_of(again), box.task_of(first), "the task of a repeated key")
    head = box.take("q", 1)[0]["head"]
    equal({name: head[name] for name in same}, same, "the options")
    equal((head["fingerprint"], [(h["name"], h["value"]) for h in head["headers"]]), (2**64 - 1, [("a", "ü")]), "the other options")
    box.reaches(sent=8)
    box.broker.worker("t.Big", f"sha256sum >> {scratch}/sums")
    wait_until(lambda: box.broker.ask("queue", "show", "t.Big")["done_total"] == 6, "the large tasks")
    equal((scratch / "sums").read_text().split()[::2],
          [hashlib.sha256(str(n).encode() * (9000000 if n % 2 else 1)).hexdigest() for n in range(1, 7)], "the payloads, in order")


def times_count_from_the_call(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    due, later = box.submit("t.Due", delay_ms=3600000), box.submit("t.Later", delay_ms=3 * 3600000)
    late = [box.submit("t.Late", expires_ms=60000), box.submit("t.Late", close_ms=60000)]
    box.sql("UPDATE hillock.outbox SET created_at = created_at - interval '2 hours'")
    box.broker.worker("t.Late", f"touch {scratch}/ran")
    box.relay()
    equal([box.broker.ask("task", "show", box.task_of(row))["state"] for row in (due, later)], ["ready", "scheduled"], "the states")
    for row in late:
        wait_until(lambda row=row: box.broker.ask("task", "show", box.task_of(row))["state"] not in ("scheduled", "ready"), "its end")
    assert not (scratch / "ran").exists(), "a task ran after its expiry"


def a_slow_database_does_not_shorten_a_delay(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    row = box.submit("t.Later", delay_ms=3600000)
    called_ms = float(box.sql("SELECT extract(epoch FROM created_at) * 1000 FROM hillock.outbox"))

    slow = SlowRequests(box.server, 0.2)
    box.relay(url=box.url.replace(f":{box.server.port}/", f":{slow.port}/"))
    ready_ms = box.broker.ask("task", "show", box.task_of(row))["ready_ms"]
    assert ready_ms >= called_ms + 3600000, f"the delay ends {called_ms + 3600000 - ready_ms:.1f} ms early"


def an_expired_unique_row_does_not_absorb_a_later_one(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    expired = box.submit("t.A", "old", unique="k", expires_ms=1)
    fresh = box.submit("t.A", "new", unique="k")
    box.sql("UPDATE hillock.outbox SET created_at = created_at - interval '1 minute'")
    box.relay()
    assert box.task_of(expired) != box.task_of(fresh), "the later row shares the task that expires"
    equal(box.take("t.A", 1)[0]["payload"], b"new", "the payload")


def overlapping_transactions_of_one_key_take_turns(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    box.relay()
    first = box.session("BEGIN; SELECT hillock.submit('t.A', '1', '{\"order_key\": \"k\"}')")
    second = Process([box.server.bin / "psql", box.url, "-c", "SELECT hillock.submit('t.A', '3', '{\"order_key\": \"k\"}')"])
    wait_until(lambda: box.sql("SELECT 1 FROM pg_locks WHERE NOT granted"), "the second transaction waits")
    box.task_of(box.submit("t.B", order_key="other"))
    first.communicate("SELECT hillock.submit('t.A', '2', '{\"order_key\": \"k\"}'); COMMIT")
    equal(second.end(), 0, "the second transaction")
    equal(box.has_exactly("t.A", 3), [1, 2, 3], "the order")
    box.fill("t.Many", 30000, keys(30000))  # more keys than PostgreSQL has locks
    box.reaches(waiting=0)


def a_full_queue_keeps_its_order_and_stops_no_other(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    for queue in "t.Full", "t.Stuck":
        box.broker.run("queue", "create", queue, "--length-max", "7")
    box.fill("t.Stuck", 5000)
    box.fill("t.Stuck", 5000, "jsonb_build_object('order_key', 'stuck' || n)")
    box.fill("t.Full", 120, keys(4))
    relay = box.relay()
    relay.wait_for("QUEUE_FULL")
    box.task_of(box.submit("t.Free"))
    check_order(box.has_exactly("t.Full", 120), 4)
    box.reaches(waiting=9993, failed=0)
    box.broker.run("queue", "set", "t.Stuck", "--length-max", "0")
    box.reaches(waiting=0, failed=0)


def neither_a_hot_key_nor_dead_rows_make_a_round_read_more(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    old = box.session("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT pg_current_xact_id()")
    box.fill("t.Work", 30000, keys(1))
    box.fill("t.Work", 30000)
    relay = box.relay()
    wait_until(lambda: box.sql("SELECT count(*) FROM hillock.outbox_sent WHERE options = '{}'") == "30000", "the other rows", pause_s=0.5)
    for _ in range(10):
        box.task_of(box.submit("t.Work"))
    relay.end(signal.SIGTERM)
    old.communicate("COMMIT")
    assert box.ask("status")["waiting"] > 0, "the other rows waited for the hot key"
    wait_until(lambda: not box.sql("SELECT 1 FROM pg_stat_activity WHERE application_name = 'hillock-outbox'"), "its statistics")
    read = int(box.sql("SELECT sum(idx_tup_read) FROM pg_stat_user_indexes WHERE relname = 'outbox'"))
    assert read < 6 * 60000, f"{read} index entries were read for 60000 rows"


def large_payloads_of_one_queue_do_not_starve_those_of_another(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    box.sql("SELECT count(hillock.submit('t.Many', repeat(n::text, 2000000)::bytea)) FROM generate_series(10, 39) n")
    row = box.submit("t.One", "x" * 20000)
    box.relay()
    box.reaches(waiting=0)
    before = box.sql(f"SELECT count(*) FROM hillock.outbox_sent WHERE task < {box.task_of(row)}")
    assert int(before) < 20, f"it waited for {before} rows of the other queue"


def debounced_rows_that_have_waited_become_one_task(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    box.fill("t.A", 20, """'{"debounce": "k", "delay_ms": 600000}'""")
    box.sql("UPDATE hillock.outbox SET created_at = created_at - interval '1 hour'")
    box.relay()
    box.reaches(waiting=0)
    queue = box.broker.ask("queue", "show", "t.A")
    equal([queue["scheduled"], queue["ready"]], [1, 0], "scheduled and ready tasks")


def types_that_share_a_queue_keep_the_order_of_a_key(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    box.broker.run("queue", "create", "t.A")
    box.broker.run("queue", "bind", "t.A", "shop.*")
    box.sql("""SELECT hillock.submit(CASE WHEN n < 90 THEN 'shop.Made' WHEN n < 95 THEN 'shop.Paid' ELSE 'other' END, n::text::bytea,
        jsonb_build_object('order_key', 'k', 'queue', CASE WHEN n < 95 THEN '' ELSE 't.A' END)) FROM generate_series(1, 100) n""")
    box.relay()
    box.reaches(waiting=0)
    equal(box.sql("SELECT bool_and(place = seq) FROM (SELECT seq, rank() OVER (ORDER BY task) AS place FROM hillock.outbox_sent) r"), "t",
          "the tasks are in the order of the rows")


def outages_only_delay(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    relay = box.relay("--timeout", "2s").active()
    box.broker.end(signal.SIGKILL)
    wait_until(lambda: relay.metrics()["broker_up"] == 0, "the broker is down")
    box.fill("t.Work", 100, keys(5))
    box.server.send_signal(signal.SIGSTOP)
    try:
        wait_until(lambda: relay.metrics()["database_up"] == 0, "the database hangs")
        equal([relay.get("/healthz")[0], relay.get("/readyz")[0], "oldest_seconds" in relay.metrics()], [200, 503, False], "the routes")
    finally:
        box.server.restart()
    box.broker = Broker(scratch / "data", port=box.broker.port)
    box.reaches(sent=100)
    box.server.restart()
    box.fill("t.Work", 200, keys(5), first=101)
    check_order(box.has_exactly("t.Work", 200), 5)
    box.server.send_signal(signal.SIGSTOP)
    try:
        equal(relay.end(signal.SIGTERM), 0, "the exit status while the database hangs")
    finally:
        box.server.send_signal(signal.SIGCONT)


def missing_rights_set_a_row_aside_only_if_others_are_allowed(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    (admin := scratch / "admin").write_text(box.broker.ask("principal", "add", "ops", "--admin", "--with-token")["secret"])
    secret = box.broker.ask("--token-file", admin, "principal", "add", "relay", "--with-token")["secret"]
    rule = ["relay", "submit", "t.Good"]
    box.broker.run("--token-file", admin, "acl", "add", "deny", "relay", "submit", "*")
    (token := scratch / "token").write_text("wrong")
    good, bad = box.submit("t.Good"), box.submit("t.Bad")
    relay = box.relay("--token-file", token)
    relay.wait_for("rows wait")
    token.write_text(secret)
    relay.wait_for("may submit nothing")
    box.reaches(waiting=2)
    box.broker.run("--token-file", admin, "acl", "add", "allow", *rule)
    box.task_of(good)
    box.reaches(failed=1)
    contains(box.status(bad)[2], "PERMISSION")
    box.broker.run("--token-file", admin, "acl", "rm", *rule)
    relay.text = ""
    box.submit("t.Good")
    relay.wait_for("may submit nothing")
    box.reaches(waiting=1, failed=1)


def a_guest_of_a_namespace_is_told_that_it_cannot_run_the_relay(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    (admin := scratch / "admin").write_text(box.broker.ask("principal", "add", "ops", "--admin", "--with-token")["secret"])
    (token := scratch / "token").write_text(
        box.broker.ask("--token-file", admin, "principal", "add", "relay", "--namespaces", "home", "--with-token")["secret"])
    box.broker.run("--token-file", admin, "acl", "add", "allow", "relay", "use", "t.*", "--namespace", "default")
    box.submit("t.Work")
    box.relay("--token-file", token, "--namespace", "default").wait_for("is a guest in namespace default")
    box.reaches(waiting=1)


def it_works_through_pgbouncer(scratch: pathlib.Path) -> None:
    if not (program := shutil.which("pgbouncer", path="/usr/sbin:/usr/bin")):
        raise Skip("pgbouncer is not installed")
    box, port = Outbox(scratch), free_port()
    (config := box.server.folder / "pgbouncer.ini").write_text(
        f"[databases]\n* = host=127.0.0.1 port={box.server.port} user=postgres\n[pgbouncer]\nlisten_addr = 127.0.0.1\n"
        f"listen_port = {port}\n"
        "unix_socket_dir =\nauth_type = any\npool_mode = transaction\ndefault_pool_size = 2\nserver_round_robin = 1\nlog_connections = 0\n")
    Process([program, config], **postgres.unprivileged()).wait_for("process up")
    url = box.url.replace(f":{box.server.port}/", f":{port}/")
    first = box.relay(url=url).active()
    second = box.relay(url=url)
    box.fill("t.Work", 1000, keys(50))
    box.reaches(sent=1000)
    equal(second.metrics()["active"], 0, "the second relay")
    box.fill("t.Work", 2000, keys(50), first=1001)
    first.kill_group()
    check_order(box.has_exactly("t.Work", 2000), 50)


def another_store_is_refused_until_the_outbox_is_rebound(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    relay = box.relay()
    box.fill("t.Work", 3)
    box.reaches(sent=3)
    old = box.ask("ls", "--state", "sent")[0]["id"]
    equal((other := box.relay("--namespace", "other")).end(), 5, "the exit status in another namespace")
    contains(other.text, 'belongs to namespace "default"')
    box.broker.process.send_signal(signal.SIGSTOP)
    doubtful = box.submit("t.Doubt")
    box.claimed()
    box.broker.end(signal.SIGKILL)
    box.broker = Broker(scratch / "empty", port=box.broker.port)
    equal(relay.end(), 5, "the exit status at another store")
    contains(relay.text, "hillock outbox rebind")
    equal(box.broker.ask("queue", "ls"), [], "the queues of the other store")
    contains(box.refused(1, "rebind"), "--yes")
    equal(box.ask("rebind", "--yes")["held"], 1, "the held rows")
    equal([box.status(row)[0] for row in (old, doubtful)], ["", "held"], "the states")
    box.relay()
    equal(box.ask("replay", "--since", "2100-01-01", "--yes"), {"rows": 0}, "a replay of nothing")
    for _ in range(2):  # the keys make the second replay harmless
        equal(box.ask("replay", "--since", "1h", "--yes"), {"rows": 3}, "the replay")
        box.reaches(sent=3)
    box.has_exactly("t.Work", 3)


def sent_rows_are_erased_and_pruned(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    relay = box.relay()
    rows = [box.submit("t.A"), box.submit("t.A"), box.submit("t.A", key="it's"), box.submit("t.A", headers={"customer": "a=b"})]
    plain, retained = box.submit("t.A", "secret"), box.submit("t.A", "secret", retention_ms=60000)
    task = box.task_of(retained)
    box.reaches(sent=6)
    relay.end(signal.SIGTERM)
    contains(box.refused(1, "erase", "--yes"), "select the rows")
    equal(box.ask("erase", "--type", "t.*", "--dry-run")["rows"], 6, "a dry run")
    for row, selection in zip(rows, ([rows[0]], ["--task", box.task_of(rows[1])], ["--key", "it's"], ["--header", "customer=a=b"])):
        equal((box.ask("erase", *selection, "--yes")["rows"], box.status(row)), (1, [""]), f"erase {selection}")
    contains(box.refused(2, "erase", rows[0], "--yes"), "only 0 of the 1 ids")
    contains(box.refused(3, "erase", box.submit("t.Waits"), "--yes"), "still wait")
    box.relay("--keep-sent", "1s")
    box.reaches(waiting=0, sent=0)
    equal([box.status(plain), box.status(retained)], [[""], ["sent", task, ""]], "what is left")
    box.ask("erase", "--task", task, "--yes")
    equal(box.status(retained), [""], "an erased receipt")


def a_wrong_schema_is_refused_and_no_password_is_shown(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    contains(box.refused(5, "run", "--schema", "none"), "hillock outbox schema")
    contains(box.refused(1, "run", "--listen", "127.0.0.1:1"), "expected http://")
    box.sql("UPDATE hillock.outbox_meta SET version = 2")
    for verb in "run", "status":
        contains(box.refused(5, verb), "has version 2")
    contains(error_of(box, box.broker.run("outbox", "schema")), "has version 2")
    place = f"127.0.0.1:{box.server.port}"
    for url in (f"postgresql://u:hunter2@{place}/none", f"postgresql://u:hunter2%zz@{place}/x", f"postgres+x://u:hunter2@{place}/x",
                f"postgresql://u:x@hunter2@{place}/x", f"postgresql://u:hunter2/x@{place}/x", "host=127.0.0.1 password=x hunter2"):
        done = box.broker.run("outbox", "status", "--database", url, status=None)
        assert done.returncode in (1, 4) and "hunter2" not in done.stderr, done
    relay = Relay(box.broker.url, f"postgresql://u:hunter2@{place}/none")
    relay.wait_for("does not exist")
    assert "hunter2" not in relay.text + pathlib.Path(f"/proc/{relay.process.pid}/cmdline").read_text()


def notices_of_the_database_stay_out_of_the_log(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    box.sql(f"ALTER DATABASE {box.name} SET client_min_messages = log; ALTER DATABASE {box.name} SET log_statement = 'all'")
    done = box.broker.run("outbox", "ls", "--database", box.url, "--key", "private", status=None)
    assert done.returncode == 0 and "private" not in done.stderr, done


def only_the_relay_links_libpq(_: pathlib.Path) -> None:
    require_outbox()
    for name in "hillock", "hillockd", "hillock-outbox":
        libraries = subprocess.run(["ldd", HILLOCK.with_name(name)], capture_output=True, text=True, check=True).stdout
        equal("libpq" in libraries, name == "hillock-outbox", f"libpq in {name}")


if __name__ == "__main__":
    main([a_mistake_fails_in_the_callers_transaction, roles_need_only_the_documented_rights_in_a_schema_of_any_name,
          a_schema_in_which_every_role_can_create_functions_is_refused, it_works_in_a_database_that_publishes_all_tables,
          it_works_in_a_database_that_is_not_utf8, options_and_large_payloads_reach_the_worker, times_count_from_the_call,
          a_slow_database_does_not_shorten_a_delay,
          an_expired_unique_row_does_not_absorb_a_later_one, overlapping_transactions_of_one_key_take_turns,
          a_full_queue_keeps_its_order_and_stops_no_other, neither_a_hot_key_nor_dead_rows_make_a_round_read_more,
          large_payloads_of_one_queue_do_not_starve_those_of_another, debounced_rows_that_have_waited_become_one_task,
          types_that_share_a_queue_keep_the_order_of_a_key, outages_only_delay, missing_rights_set_a_row_aside_only_if_others_are_allowed,
          it_works_through_pgbouncer, a_guest_of_a_namespace_is_told_that_it_cannot_run_the_relay,
          another_store_is_refused_until_the_outbox_is_rebound, sent_rows_are_erased_and_pruned,
          a_wrong_schema_is_refused_and_no_password_is_shown, notices_of_the_database_stay_out_of_the_log, only_the_relay_links_libpq])
