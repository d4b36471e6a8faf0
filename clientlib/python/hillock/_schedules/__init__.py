"""Schedules as the broker wants them: cron lines and time zones."""
