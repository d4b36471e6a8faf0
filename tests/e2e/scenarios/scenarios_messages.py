"""The rules for the command's errors and help texts, over many everyday mistakes. Usage: run.py scenarios_messages BUILD_DIR [TEST...]"""

import re
import shlex
import subprocess

from broker import Broker, HILLOCK, contains, equal, main
from package import hillock

DIGEST = "0123456789ab" + "f" * 52
# Each command line, and the object that its error must name exactly once.
MISTAKES = {
    **{f"queue {verb} nope": "nope" for verb in ("show", "peek", "pause", "resume", "rm --yes", "purge --yes", "set --lease 1s")},
    **{f"task {verb} 99999": "99999" for verb in ("show", "wait", "why", "watch", "tree", "cancel", "retry", "pause", "interrupt")},
    **{f"schedule {verb} nope": "nope" for verb in ("show", "rm", "pause", "resume", "run", "set --every 1m")},
    **{f"worker {verb} nope": "nope" for verb in ("show", "drain", "stop", "kick", "unblock")},
    **{f"{command} nope": "nope" for command in (
        "dlq redrive", "dlq purge --yes", "group show", "group cancel", "type show", "type rm", "principal show", "principal rm --yes",
        "principal set --disable", "token add", "token rm", "subscription rm", "identity free", "call", "task show", "blob show",
        "queue", "submit a --delay", "submit a --file", "task ls --code", "task ls --from",
        "schedule add s --type a --cron @daily --timezone", "apply -f", "queue ls --context")},
    **{f"blob {verb} {DIGEST}": DIGEST[:12] for verb in ("show", "get", "rm --yes")},
    "submit 'a b'": "a b", "queue create 'a b'": "a b", "submit a --after 99999": "99999",
    "dlq show 99999": "99999",
    "dlq stop 99999": "99999", "queue rm full --yes": "full", "queue create full --lease 3s": "full", "task retry 1": "task 1",
    "schedule add s --type a --cron nope": "cron",
    "cluster show": None, "cluster transfer": None, "submit a --require '>'": None, "submit a --priority 99": "99",
}
WIRE_FIELD = r"\b[A-Z_]{4,}\.[a-z]"
PRIVATE_WORDS = (r"(?i)\b(holders?|(?<![-_])vnets?|hand(s|ed)? out|dial(s|led)?|begun|anew|figures?|strangers?"
                 r"|(?<!-)(?<!OAuth )scopes?"
                 r"|nobody|somebody|whoever)\b")


def an_error_names_its_object_once_and_no_wire_field(tmp):
    broker = Broker(tmp / "data")
    broker.run("submit", "full")
    wrong = []
    for line, subject in MISTAKES.items():
        done = broker.run(*shlex.split(line), status=None)
        text = done.stderr.partition("\n")[0].removeprefix("hillock: ")
        parts = text.split(": ")
        statement = text.split("; ")[0]  # the remedy may repeat the object, in a command to run
        if (done.returncode == 0 or not text or len(set(parts)) < len(parts) or re.search(WIRE_FIELD, text)
                or re.search(PRIVATE_WORDS, text) or (subject and statement.count(subject) != 1)):
            wrong.append(f"{line} -> {text}")
    equal("\n".join(wrong), "", "errors that break the rule")
    equal(broker.run("queue", "show", "nope", status=2).stderr, 'hillock: queue "nope" not found (NOT_FOUND)\n', "the whole message")


def an_error_repeats_no_secret_and_no_control_character(tmp):
    broker = Broker(tmp / "data")
    for words, wanted in ((["-s", "amqp://me:hunter2@host/", "stats"], '"...@host/"'), (["--token", "hunter2", "stats"], "--token-file"),
                          (["queue", "show", "\x1b[31mred"], "?[31mred")):
        done = subprocess.run([str(HILLOCK), *words], env={"HILLOCK_URL": broker.url}, capture_output=True, text=True, check=False)
        contains(done.stderr, wanted)
        equal(re.findall("hunter2|\x1b", done.stderr), [], done.stderr)
    try:
        hillock.blocking.Client("amqp://me:hunter2@host/")
        raise AssertionError("the URL was accepted")
    except hillock.errors.InvalidInput as error:
        contains(str(error), "invalid URL '...@host/'")


def the_help_uses_the_usual_words(_):
    page = subprocess.run([str(HILLOCK), "manual", "markdown"], capture_output=True, text=True, check=True).stdout
    equal([line for line in page.splitlines() if re.search(PRIVATE_WORDS, line)], [], "lines with private words")


if __name__ == "__main__":
    main([an_error_names_its_object_once_and_no_wire_field, an_error_repeats_no_secret_and_no_control_character,
          the_help_uses_the_usual_words])
