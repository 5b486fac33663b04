"""The parts of scripts/bench-regions. Each prints a table, and returns whether its bars are met."""
