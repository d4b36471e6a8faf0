"""The side that submits: ordering, keys, flow control options, and what a task inherits."""
