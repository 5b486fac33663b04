"""HSET of a TAG and a NUMERIC field, with and without an index."""

import random
from collections.abc import Iterator

from .setting import Server, Setting, check
from .table import Rates, Row

HASHES = 100_000
BRANDS = 100
PRICES = 1_000_000


class Products:
    def __init__(self, server: Server, count: int, is_indexed: bool) -> None:
        self.server = server
        self.is_indexed = is_indexed
        self.random = random.Random(1)
        self.brands = self.random.choices(range(BRANDS), k=count)
        self.prices = self.random.choices(range(PRICES), k=count)
        if is_indexed:
            server.ask(["FT.CREATE", "products", "ON", "HASH", "PREFIX", 1, "p:", "SCHEMA", "brand", "TAG", "price", "NUMERIC"])
        server.load([("HSET", f"p:{number}", "name", f"product {number}", *self.fields(number)) for number in range(count)])
        self.search()
        server.rest()

    def fields(self, number: int) -> tuple[str, ...]:
        return "brand", f"brand{self.brands[number]}", "price", f"{self.prices[number] / 100:.2f}"

    def search(self) -> None:
        """The index must have all changes."""
        if self.is_indexed:
            count = sum(brand == 7 and price <= PRICES // 2 for brand, price in zip(self.brands, self.prices, strict=True))
            query = f"@brand:{{brand7}} @price:[0 {PRICES // 200}]"
            reply = self.server.ask(["FT.SEARCH", "products", query, "LIMIT", 0, 0, "TIMEOUT", 0, "DIALECT", 2])
            check(query, [reply], [[b"%d" % count]])

    def change_all(self, _: int) -> float:
        """Each hash once, so that an index which lags cannot save work by it."""
        self.brands = [(brand + self.random.randrange(1, BRANDS)) % BRANDS for brand in self.brands]
        self.prices = [(price + self.random.randrange(1, PRICES)) % PRICES for price in self.prices]
        numbers = self.random.sample(range(len(self.brands)), len(self.brands))
        rate, replies = self.server.measure([("HSET", f"p:{number}", *self.fields(number)) for number in numbers], self.search)
        check("HSET", replies, [b"0"] * len(numbers))
        return rate


def rows(setting: Setting) -> Iterator[Row]:
    count = setting.scaled(HASHES)
    indexed = Products(setting.ferrokit(), count, is_indexed=True)
    plain = Products(setting.ferrokit(), count, is_indexed=False)
    rates = setting.take_turns("HSET", {"indexed": indexed.change_all, "plain": plain.change_all})
    yield Rates("HSET into an index of TAG and NUMERIC fields", rates["indexed"], "ferrokit without it", rates["plain"], 0.4)
