"""The parts of scripts/redis-following."""
