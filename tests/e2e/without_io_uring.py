#!/usr/bin/env python3
"""Runs a command under a seccomp filter that refuses io_uring with EPERM, as Docker's default profile does.

Usage: without_io_uring.py COMMAND [ARGUMENT...]"""

import ctypes
import errno
import os
import signal
import struct
import sys

IO_URING_SETUP = 425  # on amd64 and arm64
LOAD_NUMBER, JUMP_IF_EQUAL, RETURN = 0x20, 0x15, 0x06
SECCOMP_RET_ERRNO, SECCOMP_RET_ALLOW = 0x50000, 0x7fff0000
PR_SET_SECCOMP, PR_SET_NO_NEW_PRIVS, SECCOMP_MODE_FILTER = 22, 38, 2

rules = [(LOAD_NUMBER, 0, 0, 0), (JUMP_IF_EQUAL, 0, 1, IO_URING_SETUP), (RETURN, 0, 0, SECCOMP_RET_ERRNO | errno.EPERM),
         (RETURN, 0, 0, SECCOMP_RET_ALLOW)]
code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *rule) for rule in rules))
prctl = ctypes.CDLL(None, use_errno=True).prctl
program = struct.pack("HP", len(rules), ctypes.addressof(code))
if prctl(PR_SET_SECCOMP, ctypes.c_ulong(SECCOMP_MODE_FILTER), program) != 0:  # without CAP_SYS_ADMIN it needs the flag first
    prctl(PR_SET_NO_NEW_PRIVS, *map(ctypes.c_ulong, (1, 0, 0, 0)))
    if prctl(PR_SET_SECCOMP, ctypes.c_ulong(SECCOMP_MODE_FILTER), program) != 0:
        sys.exit(f"cannot install a seccomp filter: {os.strerror(ctypes.get_errno())}")
for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores them, and the command would inherit that
    signal.signal(number, signal.SIG_DFL)
os.execvp(sys.argv[1], sys.argv[1:])
