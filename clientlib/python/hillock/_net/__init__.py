"""The connection to a broker: frames, TLS, discovery and the session."""
