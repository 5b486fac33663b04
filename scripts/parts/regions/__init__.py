"""The scenarios of scripts/regions, and the regions that they run."""
