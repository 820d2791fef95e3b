"""The table and the chart of a run."""

from __future__ import annotations

import os
import platform
import statistics
from pathlib import Path

from compat.bench.rows import ROWS, Row

Results = dict[str, dict[str, list[float]]]
"""peer → row → one value a turn."""

_SCALE = {"µs": 1e6, "ms": 1e3, "MB": 1e-6}


def median(results: Results, peer: str, row: str) -> float | None:
    values = results.get(peer, {}).get(row)
    return statistics.median(values) if values else None


def shown(row: Row, value: float | None) -> str:
    if value is None:
        return "–"
    value *= _SCALE.get(row.unit, 1.0)
    if row.unit == "/s":
        return f"{value:,.0f}/s"
    return f"{value:.2f} {row.unit}".rstrip()


def table(results: Results) -> str:
    """Markdown."""
    peers = list(results)
    lines = ["| work | " + " | ".join(peers) + " |", "| --- |" + " --: |" * len(peers)]
    for row in ROWS:
        cells = [shown(row, median(results, peer, row.name)) for peer in peers]
        if any(cell != "–" for cell in cells):
            lines.append(f"| {row.title} | {' | '.join(cells)} |")
    return "\n".join(lines)


def rounds(results: Results) -> str:
    """How many measurements the medians are of."""
    counts = sorted({len(values) for rows in results.values() for values in rows.values()})
    return f"{counts[0]} to {counts[-1]}" if len(counts) > 1 else f"{counts[0]}"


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


def chart(results: Results) -> str:
    """Bars of requests per second: an SVG without scripts or fonts of its own."""
    rows = [row for row in ROWS if row.unit == "/s" and median(results, "pyconsul", row.name)]
    colours = {"pyconsul": "#1a7f37", "etcd": "#0969da", "consul": "#bf3989"}
    measured = [median(results, peer, row.name) or 0 for row in rows for peer in colours]
    most = max(measured, default=1)
    height = 30 + 58 * len(rows)
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 900 {height}" font-family="sans-serif" font-size="12">',
        '<rect width="100%" height="100%" fill="#fff"/>',
    ]
    for place, name in enumerate(colours):
        parts.append(f'<rect x="{320 + 110 * place}" y="6" width="12" height="12" fill="{colours[name]}"/>')
        parts.append(f'<text x="{337 + 110 * place}" y="16">{name}</text>')
    y = 30
    for row in rows:
        parts.append(f'<text x="310" y="{y + 26}" text-anchor="end">{row.title}</text>')
        for name, colour in colours.items():
            value = median(results, name, row.name)
            if value:
                width = 480 * value / most
                parts.append(f'<rect x="320" y="{y}" width="{width:.1f}" height="14" fill="{colour}"/>')
                parts.append(f'<text x="{325 + width:.1f}" y="{y + 11}">{value:,.0f}</text>')
            y += 16
        y += 10
    return "\n".join([*parts, "</svg>"]) + "\n"
