#!/usr/bin/env python3
"""Makes docs/man/hillock.3 from the C reference of make_c_api.py, so that the two cannot drift apart.

Usage: docs/man/make_hillock_3.py > docs/man/hillock.3. tests/tidy/docs_complete.py compares the two."""

import pathlib
import re
import runpy
import sys

ROOT = pathlib.Path(__file__).resolve().parent.parent.parent


def escape(text):
    text = text.replace("\\", "\\e").replace("-", "\\-")
    return "\n".join("\\&" + line if line[:1] in (".", "'") else line for line in text.split("\n"))


def paragraph(text):
    """A Markdown paragraph or list. Code becomes bold, and a link becomes its text."""
    text = escape(re.sub(r"\[([^\]]*)\]\([^)]*\)", r"\1", text).replace("\\*", "*").replace("\n  ", "\n"))
    text = re.sub(r"`([^`]*)`", r"\\fB\1\\fP", text)
    return re.sub(r"(?m)^\\- ", r".IP \\(bu 2\n", text) if text.startswith("\\- ") else ".PP\n" + text


def page():
    reference = runpy.run_path(str(ROOT / "docs/man/make_c_api.py"))["page"]()
    version = re.search(r"project\(hillock VERSION ([\d.]+)", (ROOT / "CMakeLists.txt").read_text()).group(1)
    out = [f'.\\" made by docs/man/make_hillock_3.py\n.TH HILLOCK 3 "" "Hillock {version}" "Library Functions"',
           ".SH NAME\nhillock \\- the client library of Hillock, a durable task broker",
           ".SH SYNOPSIS\n.nf\n.B #include <hillock.h>\n.PP\n.B cc program.c $(pkg\\-config \\-\\-cflags \\-\\-libs hillock)\n.fi"]
    sections = re.sub(r"(?ms)^## Contents$.*?(?=^## )", "", reference[reference.index("## "):]).replace("## Essentials", "## Description")
    for block in sections.strip().split("\n\n"):
        if block.startswith("## "):
            out.append(".SH " + escape(block[3:].upper()))
        elif block.startswith("### "):
            out.append(".SS " + escape(block[4:]))
        elif block.startswith("```c\n"):
            out.append(".PP\n.nf\n" + escape(block[5:-4].replace("HLK_FIT ", "")) + "\n.fi")
        else:
            out.append(paragraph(block))
    out.append(".SH EXAMPLES\nclientlib/examples in the sources: submit, await, a worker in one function, event\\-loop mode, and a unit "
               "test of a worker with mock://.")
    out.append(".SH SEE ALSO\n.BR hillock (1),\n.BR hillockd (8)")
    return "\n".join(out) + "\n"


if __name__ == "__main__":
    sys.stdout.write(page())
