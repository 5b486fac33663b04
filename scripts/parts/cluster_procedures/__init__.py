"""The parts of scripts/redis-cluster-procedures."""
