#!/bin/sh
# The program that `hillock work` runs in long_deploys.py.
seconds=$(tr -cd '0-9.-')
echo started >> "$STARTS"
[ "$seconds" != -1 ] && exec sleep "$seconds"
