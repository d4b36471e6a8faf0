#!/bin/sh
# python.sh: prints a Python interpreter that has Celery. That is the one on the PATH, or Debian's, for which tools/setup.sh installs it.
for python in python3 /usr/bin/python3; do
	"$python" -c 'import importlib.util, sys; sys.exit(not importlib.util.find_spec("celery"))' && exec echo "$python"
done
echo 'no Python has Celery: run tools/setup.sh test' >&2
exit 1
