#!/bin/sh
# Installs the packages that the tests need, and runs the commit suite. `tools/check.sh --help` lists the other forms.
set -eu
cd "$(dirname "$0")/.."
exec </dev/null

# The runner installs what its parts need, but it needs Python itself.
python3 -c 'import json' 2>/dev/null || tools/setup.sh test
exec python3 -B tests/suite/run.py "$@"
