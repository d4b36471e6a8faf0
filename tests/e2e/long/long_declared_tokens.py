"""Tokens that a definitions file takes from files."""

import json
import signal

from broker import Broker, contains, equal, main

ROOT, FIRST, SECOND = "root-secret-0123456789", "first-secret-0123456789", "second-secret-0123456789"


class Site:
    def __init__(self, scratch):
        self.scratch, self.broker, self.login = scratch, Broker(scratch / "data"), ()
        (scratch / "root").write_text(ROOT)
        equal("hlk1_" in self.apply(FIRST + "\n"), False, "the first run prints a token")
        self.login = "--token-file", scratch / "root"

    def apply(self, secret, *options, status=0, **more):
        """Returns what the command has printed."""
        app = {"name": "app"}
        if secret is not None:
            (self.scratch / "app").write_bytes(secret.encode())
            app["token_file"] = "app"
        principals = [{"name": "admin", "certificates": ["admin.example"]}, app, {"name": "root", "token_file": str(self.scratch / "root")},
                      *({"name": k, "token_file": v} for k, v in more.items())]
        rule = {"effect": "allow", "principal": "root", "verbs": ["*"], "target": "*", "vnet": "*"}
        (self.scratch / "site.json").write_text(json.dumps({"principals": principals, "rules": [rule, rule | {"principal": "admin"}]}))
        done = self.broker.run("apply", "-f", self.scratch / "site.json", *self.login, *options, status=status)
        return done.stderr if status else done

    def logs_in(self, secret):
        (self.scratch / "try").write_text(secret)
        return self.broker.run("queue", "ls", "--token-file", self.scratch / "try", status=None).returncode == 0

    def ends(self):
        return sorted(bool(row["expires_ms"]) for row in self.broker.ask("token", "ls", "app", *self.login))


def a_token_follows_its_file(scratch):
    site = Site(scratch)
    equal((site.logs_in(FIRST), site.logs_in(SECOND), site.ends()), (True, False, [False]), "after the first run")
    for same in FIRST, f"\ufeff{FIRST}\r\n":
        contains(site.apply(same), "no changes")
    printed = site.apply(SECOND, "--dry-run")
    equal(site.logs_in(SECOND), False, "the new token after a dry run")
    printed += site.apply(SECOND)
    equal((site.logs_in(FIRST), site.logs_in(SECOND), site.ends()), (True, True, [False, True]), "during the overlap")
    site.apply(FIRST)
    equal((site.logs_in(FIRST), site.ends()), (True, [False, True]), "after a change back")
    site.apply(None, "--prune")
    equal(site.logs_in(FIRST), True, "the token, once the file names none")
    equal(len(site.broker.ask("token", "ls", "root", *site.login)), 1, "the administrator's tokens")
    printed += site.broker.run("export", *site.login)
    site.broker.end(signal.SIGTERM)
    stored = b"".join(path.read_bytes() for path in site.broker.data.iterdir() if path.is_file() and path.name != "reserve")
    equal([secret for secret in (ROOT, FIRST, SECOND) if secret in printed + site.broker.text or secret.encode() in stored], [], "leaks")


def a_wrong_file_changes_nothing(scratch):
    site = Site(scratch)
    for secret, more, cause in (("short", {}, "16 to 1024"), ("", {}, "16 to 1024"), ("\u00e9" * 20, {}, "printable"),
                                (ROOT, {}, 'of principal "root"'), ('{"secret": "hlk1_0123456789abcdef"}', {}, "only the token"),
                                (SECOND, {"other": "app"}, "needs its own"), (SECOND, {"other": "missing"}, "cannot read")):
        contains(site.apply(secret, status=5, **more), cause)
        equal((site.logs_in(FIRST), site.ends()), (True, [False]), f"the tokens after {cause!r}")


main([a_token_follows_its_file, a_wrong_file_changes_nothing])
