"""The chart of a run."""

from compat.bench.results import Results


def chart(results: Results) -> str:
    """Bars of requests per second: an SVG without scripts or fonts of its own. Empty if the run has no such rates."""
    rows = {
        title: cells
        for table in results.tables.values()
        for title, cells in table.rows.items()
        if "pyconsul" in cells and cells["pyconsul"].unit == "/s"
    }
    if not rows:
        return ""
    colours = {"pyconsul": "#1a7f37", "etcd": "#0969da", "consul": "#bf3989"}
    measured = [cell.median for cells in rows.values() for peer, cell in cells.items() if peer in colours]
    most = max(measured)
    height = 30 + 58 * len(rows)
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 900 {height}" font-family="sans-serif" font-size="12">',
        '<rect width="100%" height="100%" fill="#fff"/>',
    ]
    for place, name in enumerate(colours):
        parts.append(f'<rect x="{320 + 110 * place}" y="6" width="12" height="12" fill="{colours[name]}"/>')
        parts.append(f'<text x="{337 + 110 * place}" y="16">{name}</text>')
    y = 30
    for title, cells in rows.items():
        parts.append(f'<text x="310" y="{y + 26}" text-anchor="end">{title}</text>')
        for name, colour in colours.items():
            value = cells[name].rounded(results.digits) if name in cells else 0
            if value:
                width = 480 * value / most
                parts.append(f'<rect x="320" y="{y}" width="{width:.1f}" height="14" fill="{colour}"/>')
                parts.append(f'<text x="{325 + width:.1f}" y="{y + 11}">{value:,.0f}</text>')
            y += 16
        y += 10
    return "\n".join([*parts, "</svg>"]) + "\n"
