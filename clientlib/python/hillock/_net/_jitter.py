"""The source of random pauses and choices.

The state of `random` can be the same in many processes: the application may seed it, and uWSGI forks without seeding it again."""

import random

unseeded = random.SystemRandom()
