"""The parts of scripts/redis-module-clients."""
