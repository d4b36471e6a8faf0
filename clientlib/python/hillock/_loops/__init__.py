"""The event loops and threads that the package runs for itself, also under gevent."""
