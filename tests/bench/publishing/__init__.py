"""The parts of manual.py, and the tables that it makes of their results."""
