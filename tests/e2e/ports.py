"""Ports for servers that a test starts later, or starts again."""

import socket

held: list[socket.socket] = []


def free_port() -> int:
    """A port on loopback that refuses connections until a server listens there. The server must set SO_REUSEADDR.

    This program holds the port until it ends. Otherwise the kernel could give it to a test that runs at the same time."""
    holder = socket.socket()
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    held.append(holder)
    return int(holder.getsockname()[1])
