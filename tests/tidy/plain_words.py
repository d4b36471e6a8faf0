#!/usr/bin/env python3
"""The manual and the help texts use the usual words of the field, not the names that the source uses internally.

Usage: plain_words.py BUILD_DIR. Code, quotations of released names and the glossary are exempt, and so are the decision records, which
are history. Many of these words also have an everyday sense, so some patterns match only the phrases in which they were jargon."""

import concurrent.futures
import pathlib
import re
import subprocess
import sys

import pages
import tidy

# Each pattern, and the words to write instead.
JARGON = {
    r"(?!(?-i:Holder)\b)holders?": "worker, provider or lease owner",  # Holder is a released Python class
    r"vnets?": "namespace",
    r"entr(?:y|ies) of the directory|directory entr(?:y|ies)|(?:worker|session)'s entr(?:y|ies)|live entr(?:y|ies)": "registration",
    r"patience": "read timeout or start timeout",
    r"execution limit": "attempt timeout",
    r"hand(?:s|ed|ing)?[ -]out|hand(?:s|ed|ing)? (?:it|them) out": "deliver",
    r"(?:re)?dial(?:s|l?ed|l?ing)?": "connect",
    r"begun": "started",
    r"anew|afresh": "again",
    r"(?:broker|worker|client|node|gateway|leader|command|library|program|it) (?:says|said|tells)|(?:is|are) told(?! to)":
        "return, report, log, send or set",
    r"(?:its|their|broker's|queue's) figures": "metrics",
    r"(?:no|is|has|have|makes?|leaves?|enough|little|more|needs?|of) room|room for": "capacity, space or memory",
    r"strangers?": "unauthenticated client",
    r"bears?(?! in mind)": "tolerate",
    r"mend(?:s|ed|ing)?": "repair",
    r"door|hasty|crowded": "admission, rate-limited or connection limit",
    r"(?:\d+|of|many) looks": "cost units",
    r"heirs?": "transfer target",
    r"(?:its|node's) (?:promise|doubt)": "hard state or lost log tail",
    r"errands?|chores?|desks?|seats?|outlets?|crews?|deput(?:y|ies)|stints?|stocks?|portions?": "the usual name of the thing",
    r"hurt": "damaged",
    r"judg(?:e|es|ed|ing)": "authorize, validate or check",
    r"as ever|whoever|somebody": "a noun, or 'you'",
}
CODE = (r"`[^`\n]*(?:\n[^`\n]*)?`"  # a code span
        r"|\]\([^)\s]*\)|https?://\S+"  # the target of a link
        r"|(?<!\w)--[\w-]+|\w+_\w+|\b[A-Z]{2,}\b|\"\w+\"|'\w+'|\w+=|\.\w+")  # an option, identifier, placeholder, quoted name or field


def jargon_in(text: str) -> list[tuple[int, str]]:
    prose = pages.without(CODE, text)
    return sorted((prose.count("\n", 0, match.start()) + 1, f"'{' '.join(match[0].split())}': write {usual}")
                  for pattern, usual in JARGON.items()
                  for match in re.finditer(rf"(?i)\b(?:{pattern})\b".replace("[ -]", r"[\s-]").replace(" ", r"\s+"), prose))


def help_of(command: tuple[str, ...]) -> str:
    done = subprocess.run([build / command[0], *command[1:], "--help"], capture_output=True, text=True, check=True)
    return done.stdout + done.stderr


assert jargon_in("It is handed\nout to a holder.") and not jargon_in("Pass `vnet` or --vnet to log entry 5.")
build = pathlib.Path(sys.argv[1]).resolve()
texts = {tidy.name(page): pages.without_fences(page) for page in pages.ALL if page.parent.name != "adr" and page.name != "glossary.md"}
# The manual page has a section for each command.
names = re.findall(r"(?m)^\.SS hillock((?: [a-z][a-z\\-]*(?= |$))+)", (build / "tools/hillock.1").read_text())
assert len(names) > 100, "the commands were not found in hillock.1"
commands = [("hillockd",), ("hillock",), *(("hillock", *name.replace("\\", "").split()) for name in names)]
with concurrent.futures.ThreadPoolExecutor(2) as pool:
    texts |= {f"{' '.join(command)} --help": text for command, text in zip(commands, pool.map(help_of, commands))}
tidy.report("plain words", [f"{name}:{line}: {finding}" for name, text in texts.items() for line, finding in jargon_in(text)], len(texts))
