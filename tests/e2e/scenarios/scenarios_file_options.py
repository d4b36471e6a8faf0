"""Every option, argument and setting that names a file, with one that is empty, blank, a directory or missing.

The options come from the command's own reference, and the settings from their table, so a new one is tested too.

Usage: run.py scenarios_file_options BUILD_DIR [TEST...]"""

import os
import pathlib
import re
import subprocess

from broker import BUILD, HILLOCK, HILLOCKD, WAIT_S, Broker, contains, equal, main

SETTINGS = pathlib.Path(__file__).resolve().parents[3] / "broker/settings/settings.def"
# These write their file.
OUTPUTS = {"task wait --file", "task payload --file", "task journal --file", "blob get --file"}
# An empty payload is a payload.
PAYLOADS = {"submit --file", "call --file", "publish --file", "task send --file", "task rerun --file", "task retry --file",
            "type check FILE", "blob put FILE"}


def bad_files(scratch: pathlib.Path) -> dict[pathlib.Path, str]:
    """Each with a pattern for its cause."""
    for name, content in ("f1", b""), ("f2", b" \r\n\t\n"), ("f3", b"\xef\xbb\xbf\n"):
        (scratch / name).write_bytes(content)
    (scratch / "f4").mkdir()
    return {**{scratch / name: "empty" for name in ("f1", "f2", "f3")}, scratch / "f4": "Is a directory|not a regular file",
            scratch / "f5": "No such file"}


def run(*words: object, stdin: str = "", **variables: str) -> "subprocess.CompletedProcess[str]":
    return subprocess.run([str(word) for word in words], input=stdin, capture_output=True, text=True, timeout=WAIT_S, check=False,
                          env=os.environ | variables)


def check_refusal(done: "subprocess.CompletedProcess[str]", name: str, file: object, cause: str) -> None:
    is_named = name in done.stderr and str(file) in done.stderr and re.search(cause, done.stderr) is not None
    equal((done.returncode != 0, is_named), (True, True), f"{done.args}: {done.stderr}")


def file_places() -> dict[str, list[str]]:
    """For each place that takes a file, such as "submit --file", a command line in which FILE stands for it."""
    general, *sections = re.split(r"(?m)^#+ hillock ", run(HILLOCK, "manual", "markdown").stdout)
    option = re.compile(r"(?m)^- [^:\n]*(--[a-z-]+) FILE`")
    places = {f"stats {name}": ["stats", name, "FILE"] for name in option.findall(general)}

    for section in sections:
        command = section.split("\n")[0]
        usage = re.search(rf"`hillock {command}(.*)`", section)
        required = [word for word in usage[1].split() if not word.startswith("[")] if usage else []
        words = command.split() + ["FILE" if word.startswith("FILE") else "1" for word in required]
        if "FILE" in words:
            places[f"{command} FILE"] = words
        places |= {f"{command} {name}": [*words, name, "FILE"] for name in option.findall(section)}
    return places


def every_file_of_the_command_is_checked(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    places, files, before = file_places(), bad_files(scratch), broker.run("export")
    equal((OUTPUTS | PAYLOADS | {"stats --token-file", "gateway --https-key", "type diff FILE"}) - set(places), set(), "not found")

    for place in sorted(set(places) - OUTPUTS):
        for file, cause in files.items():
            if cause == "empty" and place in PAYLOADS:
                continue
            done = run(HILLOCK, "--server", broker.url, *(file if word == "FILE" else word for word in places[place]))
            names_option = "--" in place and (place, cause) != ("apply --file", "empty")  # that one reports by file and line
            check_refusal(done, place.split()[-1] if names_option else "", file, cause)
    equal(broker.run("export"), before, "the definitions")


def an_empty_schema_changes_nothing(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    register = [HILLOCK, "--server", broker.url, "type", "register", "shop.Order", "--schema", "-"]
    equal(run(*register, stdin='{"type": "object"}').returncode, 0, "a schema from standard input")
    before = broker.ask("type", "show", "shop.Order")

    for nothing in "", " \n":
        check_refusal(run(*register, "--policy", "verify", stdin=nothing), "--schema", "standard input", "empty")
        check_refusal(run(*register[:3], "apply", "--prune", "--allow-empty", "-f", "-", stdin=nothing), "", "standard input", "empty")
    equal(broker.ask("type", "show", "shop.Order"), before, "the type")


def empty_files_that_mean_something_are_accepted(scratch: pathlib.Path) -> None:
    broker, empty = Broker(scratch / "data"), scratch / "empty"
    empty.touch()
    for words in ["submit", "demo.Job", "--file"], ["publish", "demo.Event", "--file"], ["blob", "put"]:
        broker.run(*words, empty)
    equal(run(HILLOCKD, "--config", empty, "--data", scratch / "other", "--check-config").returncode, 0, "an empty settings file")

    # The shell has just created the file into which the first token goes.
    done = run(HILLOCK, "--server", broker.url, "principal", "add", "ops", "--admin", "--with-token", HILLOCK_TOKEN_FILE=str(empty))
    equal(done.returncode, 0, done.stderr)
    contains(done.stderr, f"warning: connected without the token file {empty}")


def every_file_of_the_broker_is_checked(scratch: pathlib.Path) -> None:
    certs, provider = BUILD / "tests/certs", "corp issuer=https://127.0.0.1:1 audience=hillock"
    needs = {"tls": ["--tls-cert", certs / "server.pem", "--tls-key", certs / "server.key"],
             "blob": ["--blob-backend", "s3", "--blob-s3-bucket", "bucket", "--blob-s3-endpoint", "https://127.0.0.1:1"],
             "cluster": ["--node", "a", "--cluster", "a=tcp://127.0.0.1:1"]}
    places = [(name, "{}") for name in re.findall(r"(?m)^TEXT\((\w+), CONFIG_PATH,", SETTINGS.read_text())]
    contains(str(places), "tls_ocsp")
    if "without" not in run(HILLOCKD, "--oidc", provider, "--data", scratch / "data", "--check-config").stderr:
        places += [("oidc", f"{provider} {option}={{}}") for option in ("ca", "keys", "keys=https://127.0.0.1:1 token_file")]
    if re.search(r"(?m)^HILLOCK_TLS:BOOL=OFF", (BUILD / "CMakeCache.txt").read_text()):
        places = [place for place in places if not place[0].startswith("tls_")]

    for file, cause in bad_files(scratch).items():
        for name, value in places:
            may_come_later = name in ("tls_ocsp", "blob_s3_ca", "oidc")  # a start goes on without them, as in earlier releases
            for mode in [["--check-config"]] if may_come_later else [[], ["--check-config"]]:
                done = run(HILLOCKD, "--data", scratch / "data", "--listen", "tcp://127.0.0.1:0", *mode, *needs.get(name.split("_")[0], []),
                           "--" + name.replace("_", "-"), value.format(file))
                check_refusal(done, name, file, cause)
                equal((scratch / "data").exists(), False, f"the data directory after {done.args}")
        if cause != "empty":
            check_refusal(run(HILLOCKD, "--config", file, "--check-config"), "--config", file, cause)


main([every_file_of_the_command_is_checked, an_empty_schema_changes_nothing, empty_files_that_mean_something_are_accepted,
      every_file_of_the_broker_is_checked])
