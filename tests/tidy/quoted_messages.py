#!/usr/bin/env python3
"""The troubleshooting page and the product agree. In a message, `...` stands for what varies.

Every message that the page quotes, in a heading or at the start of a table row under "Other limits", is in a string of the product.
Every text with which the broker refuses a request for lack of room has such a message."""

import re

import tidy

PAGE = "docs/operate/troubleshooting.md"
LITERAL = r'"(?:\\.|[^"\\\n])*"'
REFUSAL = r"(?<![=!]= )(?<!case )ERR_(?:RESOURCE_EXHAUSTED|DISK_FULL|QUEUE_FULL)\b"


def code_of(path) -> str:
    return re.sub(r"'\\?\"'", "' '", tidy.strip(path.read_text(), keep_strings=True))


def strings(code: str) -> list[str]:
    """Adjacent literals are joined. Macros such as PRIu32 can stand between them."""
    runs = re.findall(rf"{LITERAL}(?:\s*(?:PRI\w+\s*)?{LITERAL})*", code)
    return ["".join(literal[1:-1] for literal in re.findall(LITERAL, run)).replace('\\"', '"') for run in runs]


def refusals(code: str) -> list[str]:
    """The sentences in a statement that yields one of the codes, or else in the statement before it."""
    found = []
    statements = re.findall(rf'(?:{LITERAL}|[^";{{}}])*[;{{}}]', code)
    for before, statement in zip(["", *statements], statements):
        if re.search(REFUSAL, statement):
            writes_text = re.match(r"\s*(\(void\)snprintf|\*text =)", before)
            found += strings(statement) or (strings(before) if writes_text else [])
    return [text for text in found if text.count(" ") > 2]


def matches(message: str, text: str) -> bool:
    # A %s can also be empty, as in "no %sworker".
    pattern = ".*".join(re.escape(part) for part in message.strip(".").split("..."))
    return bool(re.search(pattern, text + "\n" + text.replace("%s", "")))


page = (tidy.ROOT / PAGE).read_text()
table = page.partition("### Other limits")[2].partition("\n#")[0]
messages = re.findall(r"(?m)^### `(.+)`$", page)
messages += [message for cell in re.findall(r"(?m)^\| (`.*?) \|", table) for message in re.findall(r"`(.+?)`", cell)]

sources = tidy.files(("wire", "storage", "broker", "clientlib", "tools"), (".c", ".h", ".def"))
product = "\n".join(text for path in sources for text in strings(code_of(path)))
findings = [f"{PAGE}: no string in the sources matches: {message}" for message in messages if not matches(message, product)]
findings += [f"{tidy.name(path)}: {PAGE} has no entry for: {text}" for path in tidy.files(("broker",), (".c",))
             for text in sorted(set(refusals(code_of(path)))) if not any(matches(message, text) for message in messages)]
tidy.report("quoted messages", findings, len(messages))
