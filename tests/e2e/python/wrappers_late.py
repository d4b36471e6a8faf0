"""Gives wrappers_app.py its Context. A worker that imports this only during a task cannot know beforehand that it takes steps."""

import hillock


def context():
    return hillock.current_task()
