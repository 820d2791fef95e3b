"""Reads and writes Consul's snapshot archives, the files of ``snapshot save`` and ``snapshot restore``.

``container`` handles the tar file with its checksums (``ArchiveReader``, ``ArchiveWriter``). ``state_reader`` and
``state_writer`` convert between the archive's records and the rows of the store (``StateReader``, ``write_state``),
using the field tables in ``pyconsul.model``. ``kinds`` has the numbers of the record types. ``legacy_intentions`` and
``legacy_tokens`` convert records that only older versions of Consul have. ``preview`` predicts the problems of a
restore.
"""
