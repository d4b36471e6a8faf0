"""A program for cells as release 0.4.0 added them: the settings, and a namespace move by the commands. Both cells have `size = auto`."""

import os
import pathlib
import subprocess
import tempfile

from support import WAIT_S, ask, attempt, broker, finish, run, same

UNAVAILABLE = 4


def start(name):
    settings = scratch / f"{name}.conf"
    settings.write_text(f'cell = {name}\ncell_owners = "shop=a,billing=c,*=a"\ncluster_advertise = none\n'
                        'size = auto\nmemory_cap = 256MiB\n')
    return broker(scratch / name, "--config", settings)


def at(url, namespace):
    return "--server", url, "--namespace", namespace


def moves(url):
    return [(row["vnet"], row["state"], row["cell"], row["cleanup"]) for row in ask("--server", url, "namespace", "ls")]


def is_refused(url, namespace):
    """The command keeps trying until its timeout, so that is short. A broker that is too slow to answer gives the same status."""
    return attempt(*at(url, namespace), "queue", "ls", timeout="300ms").returncode == UNAVAILABLE


def a_pause_can_be_cancelled(source):
    run("--server", source, "namespace", "pause", "shop", "--to", "b", "--drain", "1s", "--wait", f"{WAIT_S}s")
    same((moves(source), is_refused(source, "shop")), ([("shop", "paused", "b", "kept")], True))

    run("--server", source, "namespace", "resume", "shop")
    same([row["name"] for row in ask(*at(source, "shop"), "queue", "ls")], ["orders"])


def make_the_new_cell(source):
    run("--server", source, "namespace", "pause", "shop", "--to", "b")
    archive = subprocess.run([os.environ["HILLOCK"], "backup", scratch / "a", "-"], capture_output=True, check=True).stdout

    # A machine of the new cell has one version of both programs.
    restore = [os.environ["NEW_HILLOCK"], "restore", "-", scratch / "b", "--only", "shop"]
    subprocess.run(restore, input=archive, stdout=subprocess.DEVNULL, check=True)
    subprocess.run([os.environ["HILLOCKD"], "recover", scratch / "b"], stdout=subprocess.DEVNULL, check=True)
    return start("b")


def the_namespace_moves(source, target, task):
    same(moves(target), [("shop", "arriving", "b", "kept")])
    for _ in range(2):  # the command can be repeated
        run("--server", source, "namespace", "move", "shop", "--to", "b", "--to-url", target, "--wait", f"{WAIT_S}s")
    same((moves(source), moves(target)), ([("shop", "moved", "b", "dropped")], [("shop", "arrived", "b", "dropped")]))
    same((is_refused(source, "shop"), is_refused(target, "default")), (True, True))

    shop = at(target, "shop")
    same(ask(*shop, "submit", "orders", "--payload", "again", "--key", "order-17")["id"], task)
    same([message["topic"] for message in ask(*shop, "task", "show", task)["unread_messages"]], ["approval"])
    run(*shop, "work", "orders", "--count", 1, "--quiet", "--exec", "tr a-z A-Z")
    same(run(*shop, "task", "wait", task, "-o", "raw").strip(), "MOVES")
    same([row["queue"] for row in ask(*at(source, "default"), "task", "ls")], ["mail"])


with tempfile.TemporaryDirectory(prefix="hillock_compat.") as name:
    scratch = pathlib.Path(name)
    with start("a") as first:
        order = ask(*at(first, "shop"), "submit", "orders", "--payload", "moves", "--key", "order-17", "--retention", "1h")["id"]
        run(*at(first, "shop"), "task", "send", order, "approval", "--payload", '"yes"')
        run(*at(first, "default"), "submit", "mail", "--payload", "stays")
        same(is_refused(first, "billing"), True)

        a_pause_can_be_cancelled(first)
        with make_the_new_cell(first) as second:
            the_namespace_moves(first, second, order)
finish()
