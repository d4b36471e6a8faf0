"""The in-memory broker behind mock://."""
