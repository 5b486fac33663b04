"""The cases of scripts/bench-modules."""
