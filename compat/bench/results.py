"""The results of any benchmark: tables of measurements, as Markdown and as JSON."""

import os
import platform
import statistics
import sys
from pathlib import Path

import msgspec


class Cell(msgspec.Struct):
    """``values``: one for each round, in ``unit``."""

    unit: str
    values: list[float] = []

    @property
    def median(self) -> float:
        return statistics.median(self.values)

    def rounded(self, digits: int) -> float:
        """The median with so many significant digits; with 0, all of them."""
        return float(f"{self.median:.{digits}g}") if digits else self.median

    def text(self, digits: int = 0) -> str:
        value = self.rounded(digits)
        small = f"{value:#.{digits}g}".rstrip(".") if digits and abs(value) < 10**digits else f"{value:.3g}"
        number = f"{value:,.0f}" if abs(value) >= 100 else small
        return number + self.unit if self.unit in ("", "/s") else f"{number} {self.unit}"


class Table(msgspec.Struct):
    """``rows``: the cells by row and column."""

    rows: dict[str, dict[str, Cell]] = {}
    notes: list[str] = []

    def add(self, row: str, column: str, value: float, unit: str = "") -> None:
        """Records one measurement, and shows it as progress."""
        self.rows.setdefault(row, {}).setdefault(column, Cell(unit)).values.append(value)
        print(f"  {row}, {column}: {Cell(unit, [value]).text()}", file=sys.stderr, flush=True)

    def markdown(self, title: str, digits: int = 0) -> str:
        widest_first = sorted(self.rows.values(), key=len, reverse=True)
        columns = list(dict.fromkeys(column for cells in widest_first for column in cells))
        lines = [[title, *columns], ["---", *["--:"] * len(columns)]]
        for row, cells in self.rows.items():
            lines.append([row, *(cells[column].text(digits) if column in cells else "–" for column in columns)])
        rounds = max(len(cell.values) for cells in self.rows.values() for cell in cells.values())
        notes = [*([f"Medians of up to {rounds} measurements."] if rounds > 1 else []), *self.notes]
        return "\n\n".join(["\n".join(f"| {' | '.join(line)} |" for line in lines), *notes])


class Results(msgspec.Struct):
    """Of one run. ``failures``: what did not finish, or broke a limit. ``digits``: see ``Cell.rounded``."""

    command: str
    machine: str
    tables: dict[str, Table] = {}
    failures: list[str] = []
    digits: int = 0

    def table(self, title: str) -> Table:
        return self.tables.setdefault(title, Table())

    def fill_from(self, earlier: Results) -> None:
        """Adds the cells that this run has not measured."""
        for title, table in earlier.tables.items():
            rows = self.table(title).rows
            for row, cells in table.rows.items():
                rows[row] = cells | rows.get(row, {})

    def markdown(self) -> str:
        tables = [table.markdown(title, self.digits) for title, table in self.tables.items() if table.rows]
        failures = [f"Failed: {each}" for each in self.failures]
        return "\n\n".join([f"`{self.command}` on {self.machine}", *tables, *failures]) + "\n"

    def write(self, folder: Path) -> None:
        (folder / "results.md").write_text(self.markdown(), encoding="utf-8")
        (folder / "results.json").write_bytes(msgspec.json.format(msgspec.json.encode(self), indent=1))

    @classmethod
    def read(cls, path: Path) -> Results:
        """Raises OSError or msgspec.DecodeError."""
        return msgspec.json.decode(path.read_bytes(), type=cls)


def machine() -> str:
    model = next(
        (
            line.split(":", 1)[1].strip()
            for line in Path("/proc/cpuinfo").read_text().splitlines()
            if "model name" in line
        ),
        platform.processor(),
    )
    return (
        f"{os.cpu_count()} cores, {model}, {platform.system()} {platform.release()}, Python {platform.python_version()}"
    )
