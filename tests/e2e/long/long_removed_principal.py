"""What happens to the rules of a principal that is removed.

Usage: run.py long_removed_principal BUILD_DIR [TEST...]"""

import json
import pathlib
import subprocess

from broker import HILLOCK, WAIT_S, Broker, equal, main


class Admin:
    """A broker with the administrators ops and ann. Commands run as ops."""

    def __init__(self, scratch: pathlib.Path):
        self.broker = Broker(scratch / "data")
        self.token = scratch / "token"
        self.token.write_text(self.broker.ask("principal", "add", "ops", "--admin", "--with-token")["secret"])
        self.run("principal", "add", "ann", "--admin")

    def run(self, *args: object) -> subprocess.CompletedProcess[str]:
        done = subprocess.run([str(HILLOCK), "--server", self.broker.url, "--token-file", str(self.token), *map(str, args)],
                              capture_output=True, text=True, timeout=WAIT_S, check=False)
        equal(done.returncode, 0, f"{args}: {done.stderr}")
        return done


def the_command_lists_the_allow_rules_that_stay(scratch: pathlib.Path) -> None:
    ops = Admin(scratch)
    ops.run("acl", "add", "allow", "ann", "see", "pay.*", "--vnet", "hr")
    ops.run("acl", "add", "deny", "ann", "serve", "*")
    line, = ops.run("principal", "rm", "ann", "--yes").stderr.splitlines()
    equal('"allow ann see pay.*" in namespace hr stays' in line, True, line)


def an_administrator_can_remove_itself(scratch: pathlib.Path) -> None:
    equal(Admin(scratch).run("principal", "rm", "ops", "--yes").stderr, "", "what the command says")


def apply_keeps_the_rule_of_a_pruned_administrator_if_the_file_lists_it(scratch: pathlib.Path) -> None:
    ops = Admin(scratch)
    wanted = json.loads(ops.run("export").stdout)
    wanted["principals"] = [principal for principal in wanted["principals"] if principal["name"] != "ann"]
    (scratch / "definitions").write_text(json.dumps(wanted))
    ops.run("apply", "-f", scratch / "definitions", "--prune")
    equal(json.loads(ops.run("export").stdout), wanted, "the definitions")


if __name__ == "__main__":
    main([the_command_lists_the_allow_rules_that_stay, an_administrator_can_remove_itself,
          apply_keeps_the_rule_of_a_pruned_administrator_if_the_file_lists_it])
