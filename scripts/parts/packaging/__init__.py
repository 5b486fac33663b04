"""The parts of scripts/check-packaging."""
