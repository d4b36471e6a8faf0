"""Serves the programs of cases.txt at HILLOCK_URL. SPEC_STYLE is async, which is the default, or threads."""

import os

import hillock
from python_interpreter import register

app = hillock.App("spec")
register(app, "", os.environ.get("SPEC_STYLE", "async"))

if __name__ == "__main__":
    app.run()
