"""The side that serves: it runs handlers in threads or on a loop, and reports their outcomes."""
