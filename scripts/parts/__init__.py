"""A package for each script that is too long for one file."""
