"""The rows of the results."""

import statistics
from collections.abc import Sequence
from dataclasses import dataclass

HEADING = "| | ferrokit | compared with | its figure | ratio | bar |\n|---|---:|---|---:|---:|---:|"


def figure(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 or isinstance(value, int) else f"{value:.3g}" if value >= 1 else f"{value:.4f}"


def line(*cells: str) -> str:
    return f"| {' | '.join(cells)} |"


def bold_if(is_missed: bool, text: str) -> str:
    return f"**{text}**" if is_missed else text


@dataclass(frozen=True)
class Rates:
    """Operations for each CPU-second, one figure a round. A subject that was skipped has none."""

    name: str
    ours: Sequence[float]
    peer: str
    theirs: Sequence[float]
    bar: float | None = None

    def __str__(self) -> str:
        medians = [figure(statistics.median(rates)) if rates else "" for rates in (self.ours, self.theirs)]
        ratio = ""
        if self.ours and self.theirs:
            ratios = [own / other for own, other in zip(self.ours, self.theirs, strict=True)]
            median = statistics.median(ratios)
            ratio = bold_if(median < (self.bar or 0), f"{median:,.2f}×") + f" ({min(ratios):,.2f}–{max(ratios):,.2f})"
        return line(self.name, medians[0], self.peer, medians[1], ratio, f"≥ {self.bar:g}×" if self.bar else "")


@dataclass(frozen=True)
class Amount:
    """A figure that does not depend on the speed of the machine."""

    name: str
    ours: float | None
    peer: str = ""
    theirs: float | None = None
    least: float | None = None
    most: float | None = None

    def __str__(self) -> str:
        ours = ""
        if self.ours is not None:
            is_missed = self.ours < (self.least or 0) or self.ours > (self.most or self.ours)
            ours = bold_if(is_missed, figure(self.ours))
        theirs = "" if self.theirs is None else figure(self.theirs)
        bar = f"≥ {self.least:g}" if self.least else f"≤ {self.most:g}" if self.most else ""
        return line(self.name, ours, self.peer, theirs, "", bar)


Row = Rates | Amount
