"""The parts of scripts/redis-cluster-faults."""
