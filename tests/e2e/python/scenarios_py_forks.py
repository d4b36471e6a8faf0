"""What a child of fork must leave alone: its parent's identity, and the descriptors that it has reused.

Usage: run.py scenarios_py_forks BUILD_DIR [TEST...]"""

import subprocess
import sys
import textwrap

from broker import WAIT_S, Broker, equal, main
from pooled import with_broker

IN_CHILD = """
import hillock, os, socket, threading
def in_child(work):
    if not (pid := os.fork()):
        try:
            work()
        except Exception as error:
            print(repr(error))
        finally:
            os._exit(0)
    os.waitpid(pid, 0)
def is_taken(identity):
    with hillock.blocking.Client(identity=identity, timeout=2) as rival:
        try:
            rival.submit("x")
        except hillock.Error as error:
            return "another connection is using this session" in error.text
        return False
"""


def printed(source: str) -> list[str]:
    command = [sys.executable, "-u", "-W", "ignore", "-c", IN_CHILD + textwrap.dedent(source)]
    return subprocess.check_output(command, text=True, timeout=WAIT_S).splitlines()


@with_broker()
def a_child_of_fork_leaves_the_identity_to_its_parent(_: Broker) -> None:
    for make in "hillock.blocking.Client(**options)", "hillock.find('app', 'f', **options)":
        equal(printed(f"""
            options = dict(identity=f"w{{os.getpid()}}", force=True)
            sender = {make}
            def submit():
                sender.submit("x")
                print("submitted")
            def use():
                for _ in range(2):
                    submit()
                    hillock.close()
            submit()
            in_child(use)
            print(is_taken(options["identity"]))
            submit()"""), ["submitted"] * 3 + ["True", "submitted"], make)


@with_broker()
def an_app_that_starts_in_a_child_of_fork_has_its_identity(_: Broker) -> None:
    equal(printed("""
        app = hillock.App("app", identity="daemon")
        @app.register
        def f(): pass
        def serve():
            f.submit()
            print("submitted")
            os.write(has_submitted, b"x")
            os.read(parent_has_closed, 1)
            with app:
                print(is_taken("daemon"))
        def let_go():
            os.read(child_has_submitted, 1)
            hillock.close()
            os.write(has_closed, b"x")
        (child_has_submitted, has_submitted), (parent_has_closed, has_closed) = os.pipe(), os.pipe()
        f.submit()
        threading.Thread(target=let_go, daemon=True).start()
        in_child(serve)"""), ["submitted", "True"], "whether the child has the identity")


@with_broker()
def a_child_of_fork_writes_no_wakeup_into_its_own_files(_: Broker) -> None:
    """A daemon closes what it has inherited, and its files get the same numbers."""
    equal(printed("""
        import select
        app = hillock.App("app")
        @app.register
        def items(): yield 1
        @app.register
        def forks(ctx: hillock.Context):
            stream = items.stream()
            for use in lambda: ctx.log("hello"), lambda: ctx.progress(0.5), stream.close:
                def daemon():
                    os.closerange(3, 200)
                    own = [end for _ in range(20) for end in socket.socketpair()]
                    use()
                    print(len(select.select(own, [], [], 0)[0]))
                in_child(daemon)
        with app:
            forks.submit().result()"""), ["0", "0", "0"], "the sockets that were written to")


main([a_child_of_fork_leaves_the_identity_to_its_parent, an_app_that_starts_in_a_child_of_fork_has_its_identity,
      a_child_of_fork_writes_no_wakeup_into_its_own_files])
