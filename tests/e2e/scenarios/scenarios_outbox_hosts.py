"""How the outbox's commands find their PostgreSQL server, and what they say if they cannot.

Usage: run.py scenarios_outbox_hosts BUILD_DIR [TEST...]"""

import ctypes
import os
import pathlib
import signal
import socket
import struct
import time

import postgres
from broker import HILLOCK, WAIT_S, Broker, Process, Skip, contains, equal, main
from outbox import Outbox, require_outbox
from outbox_servers import demote, pgbouncer, silent_port
from ports import free_port


def url_of(box: Outbox, *ports: int, user: str = "postgres") -> str:
    return f"postgresql://{user}@{','.join(f'127.0.0.1:{port}' for port in ports)}/{box.name}"


def run(status: int, url: str, *args: str, **variables: str) -> str:
    """Returns the command's standard error."""
    command = Process([HILLOCK, "outbox", *(args or ["status"]), "--database", url], env=os.environ | variables)
    equal(command.end(), status, f"the status with {url} and {variables}, after {command.text!r}")
    return str(command.text)


def an_error_has_the_reason_of_each_host(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    text = run(4, url_of(box, free_port(), box.server.port, user="stranger:hunter2"))
    for reason in "Connection refused", "Is the server running", 'role "stranger" does not exist':
        contains(text, reason)
    assert text.count("\n") == 1 and "hunter2" not in text, text


def a_mistake_in_the_url_is_named(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    words = f"host=127.0.0.1 port={box.server.port} user=postgres"
    for url, message in ((f"{url_of(box, box.server.port, user='u:hunter2')}?pgbouncer=true", 'no parameter "pgbouncer"'),
                         (f"{words} password=hunter2 dbname=x pool=1", 'no parameter "pool"'),
                         (f"{box.url}?password=a&hunter2=b", "after the password"), (f"{words} password=a hunter2=b", "after the password"),
                         (f"{box.url}?sslmode=maybe", "sslmode"), (f"{box.url}?target_session_attrs=best", "target_session_attrs"),
                         (f"{box.url}?connect_timeout=soon", "connect_timeout"), (f"{words} host=127.0.0.1,127.0.0.1 port=1,2,3", "match")):
        text = run(1, url)
        contains(text, message)
        assert "hunter2" not in text, text


def a_silent_host_delays_neither_the_next_one_nor_a_signal(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    with silent_port() as port:
        run(0, url_of(box, port, box.server.port) + "?connect_timeout=0")

    for args, status in (["run"], 0), (["retry", "--all"], -signal.SIGTERM):
        with socket.create_server(("127.0.0.1", 0)) as listener:
            url = url_of(box, listener.getsockname()[1]) + "?connect_timeout=0"
            command = Process([HILLOCK, "--server", box.broker.url, "outbox", *args, "--database", url])
            with listener.accept()[0]:
                equal(command.end(signal.SIGTERM), status, f"the status of {args}")


def the_server_is_asked_whether_it_takes_writes(scratch: pathlib.Path) -> None:
    require_outbox()
    with postgres.Postgres() as standby:
        box = Outbox(scratch)
        standby.sql(f"CREATE DATABASE {box.name}")
        standby.sql(box.broker.run("outbox", "schema"), alone := url_of(box, standby.port))
        demote(standby)
        pooled = url_of(box, pgbouncer(standby.folder / "pgbouncer.ini", standby))
        for url in alone, pooled:
            run(0, url)
            run(0, url, "ls")
            contains(run(4, url, "retry", "--all"), "is a standby")
        run(0, url_of(box, standby.port, box.server.port), "retry", "--all")

        # The user's choice wins, wherever it is made.
        (services := scratch / "services").write_text(
            f"[both]\nhost=127.0.0.1,127.0.0.1\nport={standby.port},{box.server.port}\nuser=postgres\ndbname={box.name}\n"
            f"[strict]\nhost=127.0.0.1\nport={standby.port}\nuser=postgres\ndbname={box.name}\ntarget_session_attrs=primary\n")
        run(0, "service=both", "retry", "--all", PGSERVICEFILE=str(services))
        contains(run(4, "service=strict", PGSERVICEFILE=str(services)), "is a standby")
        contains(run(4, box.url, PGTARGETSESSIONATTRS="standby"), "is a primary")
        contains(run(1, box.url, "retry", "--all", PGTARGETSESSIONATTRS="standby"), "takes writes")

        standby.sql("SELECT pg_promote()")  # PgBouncer goes on greeting as a standby
        run(0, pooled + "?target_session_attrs=read-write", "retry", "--all")


def the_defaults_of_a_role_do_not_matter(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    box.sql("CREATE ROLE reader SUPERUSER LOGIN; ALTER ROLE reader SET default_transaction_read_only = on")
    run(0, url_of(box, box.server.port, user="reader"))
    contains(run(4, url_of(box, box.server.port, user="reader"), "retry", "--all"), "is read-only")

    box.sql(f"ALTER DATABASE {box.name} SET default_transaction_isolation = serializable")
    box.relay()
    box.fill("t.Work", 10)
    box.has_exactly("t.Work", 10)


def a_refused_login_is_recognized_in_any_language(scratch: pathlib.Path) -> None:
    require_outbox()
    broker = Broker(scratch / "data")
    for message in "Rolle \u00bbu\u00ab existiert nicht", "le r\u00f4le \u00ab u \u00bb n'existe pas", 'rollen "u" finns inte':
        fields = f"SFATAL\0C28000\0M{message}\0\0".encode()
        with socket.create_server(("127.0.0.1", 0)) as listener:
            listener.settimeout(WAIT_S)
            url = f"postgresql://u@127.0.0.1:{listener.getsockname()[1]}/d?sslmode=disable&gssencmode=disable"
            relay, times = Process([HILLOCK, "--server", broker.url, "outbox", "run", "--database", url]), []
            for _ in range(2):
                with listener.accept()[0] as client:
                    client.recv(1024)
                    times.append(time.monotonic())
                    client.sendall(b"E" + struct.pack(">I", 4 + len(fields)) + fields)
            relay.end(signal.SIGTERM)

        assert times[1] - times[0] > 0.9, f"{message} got the short pause of other errors"  # load can only lengthen it


def user_timeouts(pid: int) -> list[int]:
    """TCP_USER_TIMEOUT of each TCP socket of a child process."""
    pidfd_getfd, process, found = 438, os.pidfd_open(pid), []
    for link in pathlib.Path(f"/proc/{pid}/fd").iterdir():
        if int(link.name) <= 2 or not link.is_socket():
            continue
        if (copy := ctypes.CDLL(None).syscall(pidfd_getfd, process, int(link.name), 0)) < 0:
            raise Skip("the system does not allow pidfd_getfd")
        with socket.socket(fileno=copy) as one:
            if one.family == socket.AF_INET:
                found.append(one.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT))
    os.close(process)
    return found


def unacknowledged_data_times_out_like_the_keepalives(_: pathlib.Path) -> None:
    require_outbox()
    for option, expected in ("", 25000), ("&keepalives_idle=60", 75000), ("&tcp_user_timeout=7000", 7000):
        with socket.create_server(("127.0.0.1", 0)) as listener:
            listener.settimeout(WAIT_S)
            url = f"postgresql://u@127.0.0.1:{listener.getsockname()[1]}/d?connect_timeout=0{option}"
            command = Process([HILLOCK, "outbox", "status", "--database", url])
            with listener.accept()[0]:
                equal(user_timeouts(command.process.pid), [expected], f"the timeout with {url}")
                command.end(signal.SIGKILL)


if __name__ == "__main__":
    main([an_error_has_the_reason_of_each_host, a_mistake_in_the_url_is_named, a_silent_host_delays_neither_the_next_one_nor_a_signal,
          the_server_is_asked_whether_it_takes_writes, the_defaults_of_a_role_do_not_matter, a_refused_login_is_recognized_in_any_language,
          unacknowledged_data_times_out_like_the_keepalives])
