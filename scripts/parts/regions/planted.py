"""The faults of layers/regions/src/planted.rs, and how the scenarios find them."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Finding:
    scenario: str
    # A pattern of the failure. Another failure, such as a server that does not start, shows nothing.
    complaint: str


DIVERGES = "keys differ|wrong outcome"
FINDINGS = {
    "RepeatsCount": Finding("random-faults", DIVERGES),
    "SettlesEarly": Finding("random-faults", DIVERGES),
    "NeverOutdated": Finding("random-faults", DIVERGES),
    "NeverSettles": Finding("delete-while-down", "no shadow"),
    "SameWriter": Finding("recent-backup", "'counter'. in .* instead of"),
    "NoRelay": Finding("add-and-remove", "last-words"),
    "GapIgnored": Finding("edge", DIVERGES),
    "ClockFollows": Finding("clock-a-year-ahead", "earlier"),
}
