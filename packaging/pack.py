"""Writes all files of a folder into one, for ``unpack.py`` to read. For the Python that the folder holds."""

import marshal
import os
import sys
from compression.zstd import CompressionParameter, ZstdFile
from pathlib import Path

LEVEL = 9
"""Higher ones take minutes for two megabytes."""
FORMAT = 2
"""Marshal's last one whose bytes depend on nothing but the values."""


def main(folder: Path, target: Path, *left_out: str) -> None:
    options = {CompressionParameter.compression_level: LEVEL, CompressionParameter.nb_workers: os.cpu_count() or 1}
    names = sorted(path.relative_to(folder).as_posix() for path in folder.rglob("*") if path.is_file())
    with ZstdFile(target, "w", options=options) as archive:
        # Files of one kind follow each other, which makes the result smaller.
        for name in sorted(set(names).difference(left_out), key=lambda name: (Path(name).suffix, name)):
            archive.write(marshal.dumps((name, (folder / name).read_bytes()), FORMAT))
        archive.write(marshal.dumps(None, FORMAT))


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]), *sys.argv[3:])
