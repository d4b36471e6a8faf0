"""`python -m hillock worker`: a supervisor and its child processes."""
