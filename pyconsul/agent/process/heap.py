"""Tunes the heap of an agent's process: what it keeps in reserve, and what it need not keep."""

import gc
from types import FunctionType

BLOCK_BYTES = 1024 * 1024


def keep_spare_heap() -> None:
    """Makes glibc keep twice ``BLOCK_BYTES`` of free heap. With other C libraries, it has no effect.

    glibc keeps twice the size of the largest block that was freed so far (``M_MMAP_THRESHOLD`` in mallopt(3)). An agent
    that has freed nothing larger than a chunk of a response shrinks its heap after each chunk, and grows it again for
    the next. The page faults triple the cost of sending a long list.
    """
    bytes(BLOCK_BYTES)


def drop_annotations() -> None:
    """Frees the annotations of all loaded functions of pyconsul, which no agent reads.

    Python keeps a second function, ``__annotate__``, for each annotated one. Together they take about 4 MiB. This
    visits every object, so call it early. What is loaded afterwards then reuses the memory.
    """
    for each in gc.get_objects():
        if type(each) is FunctionType and each.__annotate__ and str(each.__module__).startswith("pyconsul."):
            each.__annotate__ = None
