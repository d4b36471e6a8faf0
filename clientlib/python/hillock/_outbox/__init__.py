"""Submitting a task as a row in the application's PostgreSQL transaction. The public classes are in outbox.py."""
