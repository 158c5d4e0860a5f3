"""The cases of table.py, and the tools that send and measure them."""
