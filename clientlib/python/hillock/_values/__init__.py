"""Python values as payloads: encoding, decoding, and checks against type hints."""
