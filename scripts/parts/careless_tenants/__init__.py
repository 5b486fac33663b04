"""The parts of scripts/careless-tenants."""
