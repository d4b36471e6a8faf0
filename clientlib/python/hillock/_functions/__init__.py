"""The function level: options, descriptions, workflow inputs, periodic tasks, many tasks at once, and events that wait for a broker."""
