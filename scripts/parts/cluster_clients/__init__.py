"""The parts of scripts/redis-cluster-clients."""
