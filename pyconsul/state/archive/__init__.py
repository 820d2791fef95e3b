"""Consul's snapshot archives: what ``snapshot save`` writes and ``snapshot restore`` reads.

``container`` has the tar file with its checksums (``ArchiveReader``, ``ArchiveWriter``). ``state_reader`` and
``state_writer`` convert between the records in it and the rows of the store (``StateReader``, ``write_state``), by the
field tables in ``pyconsul.model``. ``kinds`` has the numbers of the record types. ``legacy_intentions`` and
``legacy_tokens`` convert what only older versions of Consul have. ``preview`` says what a restore would come to.
"""
