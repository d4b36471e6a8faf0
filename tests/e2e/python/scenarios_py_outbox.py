"""`submit_in` with each Python driver, against PostgreSQL and the relay; and its stand-in for unit tests.

Usage: run.py scenarios_py_outbox BUILD_DIR [TEST...]"""

import asyncio
import concurrent.futures
import contextlib
import dataclasses
import datetime
import decimal
import importlib.util
import json
import os
import signal
import socket
import tempfile
import unittest.mock
import uuid

from broker import WAIT_S, Skip, equal, main, wait_until
from outbox_site import database, with_site
from package import continue_with, hillock, program, python_with, raises, refused

MODULES = ("psycopg", "psycopg_pool", "psycopg2", "asyncpg", "sqlalchemy", "django")
continue_with(lambda: python_with(*MODULES))
psycopg, psycopg_pool, psycopg2, asyncpg, sqlalchemy, django = map(importlib.import_module, MODULES)
extras, pool2, orm, aio, db, conf, testing = map(importlib.import_module, (
    "psycopg2.extras", "psycopg2.pool", "sqlalchemy.orm", "sqlalchemy.ext.asyncio", "django.db", "django.conf", "hillock.testing"))

URL = database().url + "?application_name=app"
POSTGRES = {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "USER": "postgres", "HOST": "127.0.0.1", "PORT": database().port,
            "OPTIONS": {"application_name": "app"}}
FOLDER = tempfile.TemporaryDirectory()
conf.settings.configure(DATABASES={"default": POSTGRES, "manual": {**POSTGRES, "AUTOCOMMIT": False},
                                   "lite": {"ENGINE": "django.db.backends.sqlite3", "NAME": f"{FOLDER.name}/lite"}})
django.setup()
atomic = importlib.import_module("django.db.transaction").atomic
app = hillock.App("shop")


@app.register
def double(n: int) -> int:
    return 2 * n


@app.register
def describe(value) -> str:
    return repr(value)[:100]


@app.register
def approve(order: int, ctx: hillock.Context) -> list:
    return [ctx.step.run("price", lambda: order + 1), ctx.step.receive("approval", topic="approval")]


@app.register
def forward(n: int) -> str:
    with psycopg.connect(URL) as connection:
        return str(double.options(inherit_priority=True).submit_in(connection, n).id)


@dataclasses.dataclass
class Cart:
    items: int

    @app.register
    def total(self, price: int) -> int:
        return self.items * price


def engine(driver="psycopg2", **options):
    return sqlalchemy.create_engine(URL.replace(":", f"+{driver}:", 1), future=True, **options)


@with_site
def each_synchronous_driver_follows_its_transaction(site):
    site.relay()
    db.connections.close_all()
    strict = engine(isolation_level="REPEATABLE READ")
    connections = [psycopg2.connect(URL), psycopg2.connect(URL, cursor_factory=extras.RealDictCursor), psycopg.connect(URL),
                   psycopg.connect(URL, row_factory=psycopg.rows.dict_row, cursor_factory=psycopg.ClientCursor),
                   psycopg.connect(URL, cursor_factory=getattr(psycopg, "RawCursor", None)),
                   psycopg.connect(URL, options="-c default_transaction_isolation=serializable"),
                   strict.connect(), orm.Session(strict), orm.scoped_session(orm.sessionmaker(strict)), "manual", db.connections["manual"]]
    with app:
        for number, connection in enumerate(connections):
            control = db.connections[connection] if isinstance(connection, str) else connection
            lost = double.submit_in(connection, -1)
            control.rollback()
            with raises("NOT_FOUND", "rolled back"):
                lost.result(WAIT_S)
            kept = double.submit_in(connection, n=number)
            with raises("WRONG_STATE", "commit first"):
                kept.result(WAIT_S)
            with raises("WRONG_STATE", "commit first"):
                double.outbox_task(connection, kept.id).result(WAIT_S)
            control.commit()
            equal(kept.result(WAIT_S), 2 * number, connection)
            equal(site.open_transactions(), 0, f"open transactions after a wait on {connection}")
    equal(site.submitted("shop.double"), len(connections), "tasks")


@with_site
def each_asynchronous_driver_follows_its_transaction(site):
    async def check(connection, begin):
        with contextlib.suppress(ZeroDivisionError):
            async with begin():
                lost = await double.asubmit_in(connection, -1)
                raise ZeroDivisionError
        with raises("NOT_FOUND", "rolled back"):
            await lost.aresult(WAIT_S)
        async with begin():
            kept = await double.asubmit_in(connection, 21)
            with raises("WRONG_STATE", "commit first"):
                await kept
        with refused(TypeError, "use aresult"):
            kept.result(WAIT_S)
        with refused(TypeError, "use asubmit_in"):
            double.submit_in(connection, 1)
        equal(await kept.aresult(WAIT_S), 42, connection)
        equal(site.open_transactions(), 0, f"open transactions after a wait on {connection}")

    async def run():
        async with await psycopg.AsyncConnection.connect(URL) as connection:
            await check(connection, connection.transaction)
        async with asyncpg.create_pool(URL, min_size=1, max_size=1) as pool:
            async with pool.acquire() as connection:
                await connection.set_type_codec("jsonb", encoder=json.dumps, decoder=json.loads, schema="pg_catalog")
                await check(connection, connection.transaction)
                released = await double.asubmit_in(connection, 1)
            equal(await released, 2, "after the release")
            with refused(TypeError, "another connection"):
                await double.asubmit_in(pool, 1)
        async with psycopg_pool.AsyncConnectionPool(URL, min_size=1, open=False) as pool:
            async with pool.connection() as connection:
                released = await double.asubmit_in(connection, 2)
            equal(await released, 4, "after the release")
        source = aio.create_async_engine(site.url.replace(":", "+asyncpg:", 1),
                                         connect_args={"server_settings": {"application_name": "app"}})
        async with source.connect() as connection, aio.AsyncSession(source) as session:
            await check(connection, connection.begin)
            await check(session, session.begin)
        async with source.begin() as connection:
            closed = await double.asubmit_in(connection, 3)
        equal([await closed, await double.outbox_task(source, closed.id)], [6, 6], "after the connection was closed")
        with refused(TypeError, "another connection"):
            await double.asubmit_in(source, 1)
        await source.dispose()
        equal(await (await double.asubmit_in("default", 4)), 8, "Django")
    site.relay()
    with app:
        asyncio.run(run())
    equal(site.submitted("shop.double"), 8, "tasks")


@with_site
def handles_of_one_connection_can_be_awaited_together(site):
    async def check(connection, begin):
        async with begin():
            handles = [await double.asubmit_in(connection, n) for n in range(20)]
        equal(await asyncio.gather(*handles), list(range(0, 40, 2)), connection)
        equal(site.open_transactions(), 0, f"open transactions after the waits on {connection}")

    async def run():
        async with await psycopg.AsyncConnection.connect(URL) as connection:
            await check(connection, connection.transaction)
        async with asyncpg.create_pool(URL, min_size=1, max_size=1) as pool, pool.acquire() as connection:
            await check(connection, connection.transaction)
        source = aio.create_async_engine(site.url.replace(":", "+asyncpg:", 1))
        async with source.connect() as connection, aio.AsyncSession(source) as session:
            await check(connection, connection.begin)
            await check(session, session.begin)
        await source.dispose()
    site.relay()
    with app:
        asyncio.run(run())


@with_site
def a_handle_outlives_its_connection_and_its_process(site):
    site.relay()
    with app, psycopg_pool.ConnectionPool(URL, min_size=2, open=False) as pool:
        with engine().begin() as connection:
            first = double.submit_in(connection, 1)
        equal(first.result(WAIT_S), 2, "SQLAlchemy")
        with pool.connection() as connection:
            second = double.submit_in(connection, 2)
            with raises("WRONG_STATE", "still open"):
                second.result(WAIT_S)
        equal(second.result(WAIT_S), 4, "a pool of psycopg")
        with psycopg.connect(URL) as connection:
            third = double.submit_in(connection, 3)
        with refused(ValueError, "outbox_task"):
            third.result(WAIT_S)
        for source in (pool, engine(), pool2.SimpleConnectionPool(1, 1, URL)):
            equal(double.outbox_task(source, str(third.id)).result(WAIT_S), 6, source)
            with refused(TypeError, "another connection"):
                double.submit_in(source, 1)
        with raises("NOT_FOUND", "rolled back"):
            double.outbox_task(pool, uuid.uuid4()).result(WAIT_S)
    other = program(site.broker.url, f"""
        import hillock, psycopg
        print(hillock.find("shop", "double").outbox_task(psycopg.connect("{URL}"), "{third.id}").result(30))""")
    equal((other.end(), other.output()), (0, "6\n"), other.text)


@with_site
def a_savepoint_takes_only_its_own_tasks(site):
    db.connections.close_all()
    with atomic():
        double.submit_in("default", 1)
        with contextlib.suppress(ZeroDivisionError), atomic():
            lost = double.submit_in(db.connection, -1)
            raise ZeroDivisionError
        with raises("NOT_FOUND", "rolled back"):
            lost.task()
        with atomic():
            double.submit_in("default", 2)
    with orm.Session(engine()) as session, session.begin():
        with session.begin_nested() as savepoint:
            double.submit_in(session, -1)
            savepoint.rollback()
        double.submit_in(session, 3)
    legacy = sqlalchemy.create_engine(site.url.replace(":", "+psycopg2:", 1)).connect()
    double.submit_in(legacy, 4)
    getattr(legacy, "commit", legacy.close)()  # version 1.4 commits each write by itself
    equal(site.sql("SELECT string_agg(convert_from(payload, 'UTF8')::json #>> '{$args,0}', ' ' ORDER BY seq) FROM hillock.outbox"),
          "1 2 3 4", "the rows")


@with_site
def a_wait_that_could_not_end_is_an_error(site):
    with psycopg.connect(URL, autocommit=True) as connection:
        def again(handle):
            return double.outbox_task(connection, handle.id)
        waiting, failed, held = (double.submit_in(connection, n) for n in range(3))
        with raises("TIMEOUT", "has not been sent"):
            waiting.result(0.05)
        with raises("TIMEOUT", "has not been sent"):
            again(waiting).task(0)
        connection.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
        with raises("WRONG_STATE", "REPEATABLE READ"):
            waiting.result()
        connection.execute("ROLLBACK")
        site.broker.run("outbox", "rebind", "--yes", "--database", URL)  # only a bound outbox can have failed and held rows
        for handle, state in ((failed, "failed"), (held, "held")):
            site.sql(f"WITH row AS (DELETE FROM hillock.outbox WHERE id = '{handle.id}' RETURNING *) INSERT INTO hillock.outbox_failed "
                     f"(seq, lane, created_at, id, state, error, type, options, payload) "
                     f"SELECT seq, lane, created_at, id, '{state}', 'the cause', type, options, payload FROM row")
        with raises("PERMANENT", "the cause"):
            failed.result()
        with raises("WRONG_STATE", "is held"):
            again(held).result()
        with connection.transaction(), app:  # a later transaction can wait, and stays as it is
            connection.execute("CREATE TABLE orders (id integer)")
            site.relay()
            equal(waiting.result(WAIT_S), 0, "the result")
        equal(site.sql("SELECT count(*) FROM orders"), "0", "the table of that transaction")


@with_site
def a_submission_needs_no_broker_and_only_the_right_to_execute(site):
    site.sql("DROP ROLE IF EXISTS web; CREATE ROLE web LOGIN; GRANT USAGE ON SCHEMA hillock TO web; "
             "GRANT EXECUTE ON FUNCTION hillock.submit, hillock.status TO web")
    with socket.create_server(("127.0.0.1", 0)) as listener, psycopg.connect(URL, user="web", autocommit=True) as connection:
        handle = hillock.find("shop", "double", url=f"tcp://127.0.0.1:{listener.getsockname()[1]}").submit_in(connection, 5)
        site.relay()
        task = handle.task(WAIT_S)
        listener.setblocking(False)
        with refused(BlockingIOError, ""):
            listener.accept()
    with app:
        equal(double.task(task.id).result(WAIT_S), 10, "the result")


OPTIONS = [
    {}, {"retention": 0, "priority": 0},
    {"queue": "other", "priority": 31, "order_key": "é", "require": {"gpu": "a"}, "attempt_timeout": 1.5, "heartbeat": 9, "max_attempts": 3,
     "at_most_once": True, "hot": "h", "sticky": "s", "headers": {"a": "b\n'%s"}, "fingerprint": 2**64 - 1, "flow_key": lambda value: "k",
     "cost": 7, "trace": f"00-{'1' * 32}-{'2' * 16}-01", "retention": datetime.timedelta(hours=1)},
    {"unique": True}, {"latest": "l", "cancel_running": True}, {"debounce": "d", "delay": 60, "debounce_max": 600},
    {"key": "order-17", "key_window": 7200}, {"delay": 100, "expires": 200, "total_timeout": 300}]


@with_site
def the_task_is_the_one_that_submit_would_send(site):
    site.relay()
    value = {1: decimal.Decimal("1.10"), 2: (b"\0", datetime.date(2030, 1, 2))}
    with psycopg.connect(URL, autocommit=True) as connection, hillock.blocking.Client() as client:
        for options in OPTIONS:
            relayed = client.show(describe.options(**options).submit_in(connection, value).task(WAIT_S), data=True)
            client.cancel(relayed.id)
            direct = client.show(describe.options(**{**options, "key": "", "key_window": 0}).submit(value), data=True)
            client.cancel(direct.id)
            equal((relayed.type, relayed.payload), (direct.type, direct.payload), options)
            equal(relayed.options.pop("key") == "order-17", "key" in options, "the key")
            equal(relayed.options.pop("key_window") == 7200, "key" in options, "the key's window")
            for name in {"delay", "expires", "total_timeout"} & options.keys():  # they count from the call
                equal(0 <= direct.options.pop(name) - relayed.options.pop(name) < WAIT_S, True, name)
            equal(relayed.options, direct.options, options)
        start = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(hours=1)
        equal(describe.options(delay=start).submit_in(connection, 1).task(WAIT_S).state, "scheduled", "a task with a date")
        with app:
            equal(describe.submit_in(connection, value).result(WAIT_S), repr(value), "the types of the value")
            equal(describe.submit_in(connection, "x" * 3_000_000).result(WAIT_S), "'" + "x" * 99, "a large payload")
            equal(Cart(2).total.options(priority=5).submit_in(connection, 3).result(WAIT_S), 6, "a method")
            task = approve.submit_in(connection, 1).task(WAIT_S)
            task.send("approval", "yes")
            equal(task.result(WAIT_S), [2, "yes"], "a task with steps")
            trace = f"00-{'3' * 32}-{'4' * 16}-01"
            child = double.outbox_task(connection, forward.options(trace=trace, flow_key="acme", priority=9).submit(1).result(WAIT_S))
            record = child.task(WAIT_S).show()
            equal((record.options["trace"], record.options["flow_key"], record.priority, record.parent), (trace, "acme", 9, 0), "inherited")


@with_site
def mistakes_are_refused_before_the_statement(site):
    with psycopg.connect(URL) as connection:
        for options, kind, words in (({"after": 1}, TypeError, "'after'"), ({"parent": 1}, TypeError, "'parent'"),
                                     ({"group": "g"}, TypeError, "'group'"), ({"fail_fast": True}, TypeError, "'fail_fast'"),
                                     ({"delay": -1}, ValueError, "delay"), ({"debounce": "d"}, ValueError, "needs delay")):
            with refused(kind, words):
                double.options(**options).submit_in(connection, 1)
        with raises("INVALID_INPUT", "argument n"):
            double.submit_in(connection, "one")
        for name in ("", "a$b", "a\\b", "a\0", "é" * 32, None):
            with refused(ValueError, "invalid schema"):
                hillock.Outbox(connection, name)
        with refused(TypeError, "use submit_in"):
            asyncio.run(double.asubmit_in(connection, 1))
        equal(connection.info.transaction_status.name, "IDLE", "the connection")
        with refused(psycopg.errors.InvalidParameterValue, "priority must be"):
            double.options(priority=32).submit_in(connection, 1)
    lite = sqlalchemy.create_engine("sqlite://", connect_args={"check_same_thread": False})
    for connection, words in (("lite", "'lite' is sqlite"), (lite.connect(), "is sqlite"), (orm.Session(lite), "is sqlite"),
                              (importlib.import_module("sqlite3").connect(":memory:"), "got sqlite3.Connection"), (None, "NoneType")):
        with refused(TypeError, words):
            double.submit_in(connection, 1)
    equal(site.rows(), 0, "rows")


@with_site
def a_second_schema_serves_another_namespace(site):
    site.sql(site.schema("--schema", "billing"))
    site.relay("--schema", "billing", "--namespace", "billing")
    billing = hillock.App("shop", namespace="billing")
    triple = billing.register(lambda n: 3 * n, name="double")
    with app, billing, psycopg.connect(URL, autocommit=True) as connection:
        handle = triple.submit_in(outbox := hillock.Outbox(connection, schema="billing"), 5)
        equal([handle.result(WAIT_S), triple.outbox_task(outbox, handle.id).result(WAIT_S), site.rows()], [15, 15, 0], "the results")


@with_site
def each_driver_takes_any_schema_name_that_the_command_takes(site):
    async def run():
        async with asyncpg.create_pool(URL, min_size=1, max_size=1) as pool, pool.acquire() as connection:
            equal(await (await double.asubmit_in(hillock.Outbox(connection, name), 1)), 2, "asyncpg")
    name = """My "own" o'box é %s :p1 {0}"""
    site.sql(site.schema("--schema", name))
    site.relay("--schema", name)
    db.connections.close_all()
    with app:
        for connection in (psycopg2.connect(URL), psycopg.connect(URL), engine().connect(), db.connections["manual"]):
            handle = double.submit_in(hillock.Outbox(connection, name), 1)
            connection.commit()
            equal(handle.result(WAIT_S), 2, connection)
        asyncio.run(run())


@contextlib.contextmanager
def slow_polls(site):
    """A poll sleeps until the block calls the second function. The first one waits until a poll sleeps."""
    site.sql("""CREATE TABLE go (); ALTER FUNCTION hillock.status SET SCHEMA public;
        CREATE FUNCTION hillock.status(uuid) RETURNS TABLE (state text, task bigint, error text) LANGUAGE plpgsql AS $$ BEGIN
        WHILE NOT EXISTS (TABLE public.go) LOOP PERFORM pg_sleep(0.01); END LOOP;
        RETURN QUERY SELECT s.state, s.task::bigint, s.error FROM public.status($1) AS s; END $$""")

    def release():
        site.sql("INSERT INTO go DEFAULT VALUES")
    try:
        yield lambda: wait_until(lambda: site.sql("SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep'"), "a poll"), release
    finally:
        release()


@with_site
def a_poll_of_psycopg2_discards_no_write_of_another_thread(site):
    class Overtaken(psycopg2.extensions.cursor):
        def fetchone(self):
            if armed:  # between a poll's statement and its end
                armed.pop()
                threads.submit(double.submit_in, connection, 2).result(WAIT_S)
            return super().fetchone()
    armed = []
    with contextlib.closing(psycopg2.connect(URL)) as connection, concurrent.futures.ThreadPoolExecutor(1) as threads:
        handle = double.submit_in(connection, 1)
        connection.commit()
        armed.append(True)
        with unittest.mock.patch("psycopg2.extensions.cursor", Overtaken), raises("TIMEOUT", "has not been sent"):
            handle.task(0)
        connection.commit()
    equal(site.rows(), 2, "committed rows")


@with_site
def a_poll_of_sqlalchemy_discards_no_write_of_another_coroutine(site):
    async def run(polls, release):
        source = aio.create_async_engine(site.url.replace(":", "+asyncpg:", 1))
        async with source.connect() as connection:
            handle = await double.asubmit_in(connection, 1)
            await connection.commit()
            waiting = asyncio.create_task(handle.atask(0))
            await asyncio.to_thread(polls)
            writing = asyncio.create_task(double.asubmit_in(connection, 2))
            await asyncio.to_thread(release)
            with raises("TIMEOUT", "has not been sent"):
                await waiting
            await writing
            await connection.commit()
        await source.dispose()
    with slow_polls(site) as control:
        asyncio.run(run(*control))
    equal(site.rows(), 2, "committed rows")


@with_site
def a_cancelled_wait_does_not_abort_the_transaction_around_it(site):
    async def run(polls, release):
        async with asyncpg.create_pool(URL, min_size=1, max_size=1) as pool, pool.acquire() as connection:
            handle = await double.asubmit_in(connection, 1)
            async with connection.transaction():
                await double.asubmit_in(connection, 2)
                waiting = asyncio.create_task(handle.atask())
                await asyncio.to_thread(polls)
                waiting.cancel()
                await asyncio.to_thread(release)
                await asyncio.wait([waiting])
                equal(waiting.cancelled(), True, "the wait is cancelled")
    with slow_polls(site) as control:
        asyncio.run(run(*control))
    equal(site.rows(), 2, "committed rows")


@with_site
def a_connection_of_django_refuses_a_wait_in_another_thread(site):
    db.connections.close_all()
    handle = double.submit_in(connection := db.connections["manual"], 1)
    connection.commit()
    with concurrent.futures.ThreadPoolExecutor(1) as threads, refused(db.DatabaseError, "same thread"):
        threads.submit(handle.task, 0).result()


@with_site
def a_wait_never_takes_part_in_a_transaction_that_begins_meanwhile(site):
    async def run():
        async with await psycopg.AsyncConnection.connect(URL) as connection:
            async with connection.transaction():
                first = await double.asubmit_in(connection, 0)
            waiting = asyncio.create_task(first.atask())
            for n in range(50):
                await asyncio.sleep(0)
                async with connection.transaction():
                    await double.asubmit_in(connection, n)
            waiting.cancel()
            await asyncio.wait([waiting])
            equal((site.rows(), site.open_transactions()), (51, 0), "committed rows and open transactions")
    asyncio.run(run())
    site.relay()
    for driver in (psycopg, psycopg2):
        with contextlib.closing(driver.connect(URL)) as connection, concurrent.futures.ThreadPoolExecutor(8) as threads:
            handles = [double.submit_in(connection, n) for n in range(100)]
            connection.commit()
            equal(len({task.id for task in threads.map(lambda handle: handle.task(WAIT_S), handles)}), 100, driver.__name__)
            equal(site.open_transactions(), 0, f"open transactions after the waits of {driver.__name__}")
            wait_until(lambda: site.sql("SELECT count(*) FROM pg_stat_activity WHERE application_name = 'app'") == "1", "one connection")


@with_site
def a_function_hands_a_task_on_to_celery(site):
    if not importlib.util.find_spec("celery"):
        raise Skip("this Python has no Celery")
    celery_site = importlib.import_module("celery_site")
    wrapper = hillock.App("wrapper")

    @wrapper.register
    def echo_later(value: str) -> str:
        return celery_site.tasks.echo.delay(value).id
    site.relay()
    with celery_site.Site(site.scratch, site.broker) as other, wrapper, psycopg.connect(URL, autocommit=True) as connection:
        id = echo_later.submit_in(connection, "a").result(WAIT_S)
        other.worker()
        equal(other.app.AsyncResult(id).get(celery_site.WAIT_S), "a", "the result of the Celery task")


@with_site
def unit_tests_need_no_broker_and_no_postgresql(site):
    site.broker.end(signal.SIGTERM)
    os.environ["HILLOCK_URL"] = "mock://"
    with app, testing.outbox() as outbox:
        with contextlib.suppress(ZeroDivisionError), atomic("lite"):
            lost = double.submit_in("lite", -1)
            raise ZeroDivisionError
        with atomic("lite"):
            double.options(priority=9).submit_in("lite", 1)
        double.submit_in(None, 2)
        equal([(task.result(WAIT_S), task.show().priority) for task in outbox.relay()], [(2, 9), (4, 4)], "the tasks")
        with raises("NOT_FOUND", "rolled back"):
            lost.result(WAIT_S)
        with atomic("lite"):  # as in a TestCase
            equal(double.outbox_task("lite", double.submit_in("lite", 3).id).result(WAIT_S), 6, "a wait relays")

        async def submit():
            return await (await double.asubmit_in("lite", 4))
        equal(asyncio.run(submit()), 8, "asyncio")
    with psycopg.connect(URL, autocommit=True) as connection, raises("UNSUPPORTED", "hillock.testing.outbox"):
        double.submit_in(connection, 1).result()


main([each_synchronous_driver_follows_its_transaction, each_asynchronous_driver_follows_its_transaction,
      a_handle_outlives_its_connection_and_its_process, a_savepoint_takes_only_its_own_tasks, a_wait_that_could_not_end_is_an_error,
      a_submission_needs_no_broker_and_only_the_right_to_execute, the_task_is_the_one_that_submit_would_send,
      mistakes_are_refused_before_the_statement, a_second_schema_serves_another_namespace, unit_tests_need_no_broker_and_no_postgresql,
      handles_of_one_connection_can_be_awaited_together, a_function_hands_a_task_on_to_celery,
      a_wait_never_takes_part_in_a_transaction_that_begins_meanwhile, each_driver_takes_any_schema_name_that_the_command_takes,
      a_poll_of_psycopg2_discards_no_write_of_another_thread, a_poll_of_sqlalchemy_discards_no_write_of_another_coroutine,
      a_cancelled_wait_does_not_abort_the_transaction_around_it, a_connection_of_django_refuses_a_wait_in_another_thread])
