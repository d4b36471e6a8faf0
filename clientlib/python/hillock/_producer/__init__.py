"""The side that submits: many tasks at once, ordering, flow control options, and events that wait for a broker."""
