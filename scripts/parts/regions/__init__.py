"""The scenarios of scripts/regions, and the regions that they and scripts/bench-regions run."""
