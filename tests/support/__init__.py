"""Support code that several folders of ``tests`` and ``compat`` share. It imports from neither."""
