"""Durable steps: the journal of a task, and its replay. Section 18."""
