"""Tenants, each with a user of its name."""

from harness.connection import Connection, Word
from harness.server import Server


def create_tenant(server: Server, name: str, *quotas: Word) -> None:
    server.ask("TENANT", "CREATE", name, *quotas)
    server.ask("ACL", "SETUSER", name, "on", ">secret", f"namespace:{name}", "~*", "&*", "+@all")


def log_in(server: Server, name: str) -> Connection:
    connection = server.connect()
    connection.ask("AUTH", name, "secret")
    return connection
