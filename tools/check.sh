#!/bin/sh
# Installs the packages that the tests need, and runs the plain suite in the build of tools/demo.sh.
# `tools/check.sh --help` lists the other forms.
set -eu
cd -P "$(dirname "$0")/.."
exec </dev/null

# The runner installs what its parts need, but it needs Python itself. It uses Debian's, because the packages are installed for that one.
/usr/bin/python3 -c 'import json' 2>/dev/null || tools/setup.sh test
python=/usr/bin/python3
[ -x "$python" ] || python=python3
exec "$python" -B tests/suite/run.py "$@"
