"""The parts of scripts/guided-build: the requests of some applications, and the servers that get them."""
