#!/usr/bin/env python3
"""What the documents must not leave out: every error code, a test for every guarantee, links that work, every page in the index."""

import re
import runpy

import pages
import tidy

findings, looked_at = [], 0
docs = tidy.ROOT / "docs"

# Every code of the error table is in the protocol, name and number in one line.
protocol = (docs / "protocol.md").read_text().splitlines()
for name, code in re.findall(r"\bX\((\w+), (\d+), [01], \"", (tidy.ROOT / "wire/base/err.h").read_text()):
    looked_at += 1
    if not any(re.search(rf"\b{name}\b", line) and re.search(rf"\b{code}\b", line) for line in protocol):
        findings.append(f"docs/protocol.md: error {name} ({code}) is missing")

# guarantees.txt has tests for each numbered guarantee and each failure, and for nothing else.
LIST = "tests/suite/guarantees.txt"
listed = runpy.run_path(str(tidy.ROOT / "tests/suite/guarantees.py"))["listed_tests"]()
guarantees = re.findall(r"(?m)^## (\d+[a-z]?\. .*)", (docs / "concepts/guarantees.md").read_text())
failures = re.findall(r"(?m)^\| (?!Failure \|)(.*?) \|", (docs / "concepts/failures.md").read_text())
if [int(title.split(".")[0]) for title in guarantees if title.split(".")[0].isdigit()] != list(range(1, 15)):
    findings.append("docs/concepts/guarantees.md: the guarantees must be numbered 1 to 14, because tests and comments cite the numbers")
for title in sorted(set(listed) - set(guarantees + failures)):
    findings.append(f"{LIST}: '{title}' is neither a guarantee nor a failure in docs/concepts")
for title in guarantees + failures:
    looked_at += 1
    if not any(test.startswith("tests/") for test in listed.get(title, [])):
        findings.append(f"{LIST}: '{title}' has no test")

# That list and the two pages about tests name a file, or a test inside one (`file: name`).
named = [(LIST, test) for tests in listed.values() for test in tests]
for source in "docs/testing.md", "tests/README.md":
    in_page = re.findall(r"`((?:tests|fuzz|clientlib|tools)/[\w./-]+\.\w+(?:: \w+)?)`", (tidy.ROOT / source).read_text())
    named += [(source, test) for test in in_page]
for source, test in named:
    looked_at += 1
    path, _, inner = test.partition(": ")
    target = tidy.ROOT / path
    if not target.exists():
        findings.append(f"{source}: {path} does not exist")
    elif inner and not re.search(rf"\b{re.escape(inner)}\b", target.read_text()):
        findings.append(f"{source}: {path} has no {inner}")

# The life cycle has each state of a task in its diagram and in its table.
life_cycle = (docs / "concepts/task-life-cycle.md").read_text()
diagram = (docs / "images/task-states.svg").read_text()
states = re.findall(r"enum TaskState : \w+ \{ Unknown = 0, (.*?) \}", (tidy.ROOT / "wire/schema/hillock.fbs").read_text())[0]
for state in states.lower().split(", "):
    looked_at += 1
    if f"| `{state}` |" not in life_cycle or f">{state}<" not in diagram:
        findings.append(f"docs/concepts/task-life-cycle.md: the table or the diagram lacks the state {state}")

# The page of system events has each type that the broker publishes, and no other. Some calls take the type from a table or a suffix.
broker_code = "".join(path.read_text() for path in tidy.files(("broker",), (".c",)))
published = {*re.findall(r'(?:\bsys_event\([^,]+,|\[QUEUE_OP_\w+\] =) "(\w+\.\w+)"', broker_code),
             *(f"limit.{name}" for name in re.findall(r'\blimit_reached\([^,]+, \w+, "(\w+)"', broker_code))}
first_cells = re.findall(r"(?m)^\| (`.*?) \|", (docs / "reference/system-events.md").read_text())
described = set(re.findall(r"`(.*?)`", " ".join(first_cells)))
looked_at += len(published)
findings += [f"docs/reference/system-events.md: the event {name} is missing" for name in sorted(published - described)]
findings += [f"docs/reference/system-events.md: the broker has no event {name}" for name in sorted(described - published)]

# The manual page of the library says what its header says.
looked_at += 1
if (docs / "man/hillock.3").read_text() != runpy.run_path(str(docs / "man/make_hillock_3.py"))["page"]():
    findings.append("docs/man/hillock.3 is out of date: run docs/man/make_hillock_3.py > docs/man/hillock.3")

# The API references say what the headers and the docstrings say.
for language in "c", "python":
    looked_at += 1
    if (docs / f"reference/{language}-api.md").read_text() != runpy.run_path(str(docs / f"man/make_{language}_api.py"))["page"]():
        findings.append(f"docs/reference/{language}-api.md is out of date: run python3 docs/man/make_{language}_api.py")

# Relative links and their anchors.
for page in pages.ALL:
    for link, target, anchor in pages.links(page):
        looked_at += 1
        if not target.exists():
            findings.append(f"{tidy.name(page)}: link to {link} leads nowhere")
        elif anchor and target.suffix == ".md" and anchor not in pages.anchors(target):
            findings.append(f"{tidy.name(page)}: link to {link}: that page has no such heading")

# The README links to the index, and the index to every page. The decision records have an index of their own.
for index, listed_pages in ((tidy.ROOT / "README.md", [docs / "README.md"]),
                            (docs / "README.md", [page for page in pages.ALL if page.parent.name != "adr" or page.name == "README.md"])):
    linked = {index} | {target for _, target, _ in pages.links(index)}
    findings += [f"{tidy.name(index)}: no link to {tidy.name(page)}" for page in listed_pages if page not in linked]
tidy.report("documents", findings, looked_at)
