"""The parts of `scripts/terminal`."""
