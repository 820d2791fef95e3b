"""Counts the objects of an agent, and finds its reference cycles and the counts that keep growing."""

import gc
import json
import os
import sys
import traceback
from collections import Counter, deque
from pathlib import Path
from types import FrameType, FunctionType, MethodType, ModuleType

import msgspec

from pyconsul.system.memory import memory_bytes

CONTAINERS = (dict, list, set, deque, bytearray)
BLOCKS, RSS = "allocated blocks", "RSS in KiB"
NOISE = 200
SWINGING = (
    "items of pyconsul.telemetry.metrics.Summary.kept",
    "items of each builtins.list",
    *(f"builtins.{name}" for name in ("str", "int", "float", "bytes", "tuple")),
)
"""Buffers that fill with hundreds of items and then empty, and the counts that rise and fall with such buffers."""
NOISE_OF = {BLOCKS: 5000, RSS: 3072, "open files": 20, **dict.fromkeys(SWINGING, 1000)}
"""By how much a count may rise without a leak."""


def write_census(path):
    gc.collect()
    totals = {BLOCKS: sys.getallocatedblocks(), RSS: memory_bytes()[1] // 1024}
    totals["open files"] = len(list(Path("/proc/self/fd").iterdir()))
    _write_forked(path, lambda: totals | _count_objects())


def write_cycles(path):
    _write_forked(path, _unreachable_cycles)


def _write_forked(path, examine):
    """Writes the result as JSON. A forked process does the work, which takes time and memory."""
    if os.fork() == 0:
        try:
            gc.disable()
            gc.unfreeze()
            path.write_text(json.dumps({"report": examine()}))
        except Exception:
            traceback.print_exc()
        finally:
            os._exit(0)


def _unreachable():
    """What a collection would free, by ID. A real one runs finalizers first, which hide the cycles of generators."""
    objects = gc.get_objects()
    found = dict(zip(map(id, objects), objects, strict=True))
    references = list(map(sys.getrefcount, objects))
    own_references = 3  # the list, the dict and the argument
    inner = Counter(map(id, gc.get_referents(*objects)))
    reached = [
        found.pop(key) for key, n in zip(list(found), references, strict=True) if n - own_references > inner[key]
    ]
    while reached:
        reached = [found.pop(key) for key in map(id, gc.get_referents(*reached)) if key in found]
    return found


def _unreachable_cycles():
    """How many there are of each shape. Of cycles that share objects, it names one."""
    objects = _unreachable()
    edges = {key: [n for n in map(id, gc.get_referents(each)) if n in objects] for key, each in objects.items()}
    shapes, visited = Counter(), set()
    for start in edges:
        path = {} if start in visited else {start: iter(edges[start])}
        while path:
            visited.add(last := next(reversed(path)))
            following = next(path[last], None)
            if following is None:
                del path[last]
            elif following in path:
                names = [_name(objects[key]) for key in list(path)[list(path).index(following) :]]
                first = names.index(min(names))
                shapes[" -> ".join(names[first:] + names[:first])] += 1
            elif following not in visited:
                path[following] = iter(edges[following])
    return shapes


def _name(each):
    if isinstance(each, FrameType):
        return f"frame of {each.f_code.co_qualname}"
    if isinstance(each, FunctionType | MethodType | type):
        return f"{type(each).__name__} {each.__qualname__}"
    return type(each).__qualname__


def _count_objects():
    """The objects by type, and the items of containers by the attribute that holds them.

    ``gc.get_objects`` omits frozen and untracked objects. Frozen garbage is counted, because an agent never frees it.
    """
    counts = Counter()
    found = gc.get_objects()
    seen = set(map(id, found))
    for each in found:  # the list grows meanwhile
        kind = type(each)
        name = f"{kind.__module__}.{kind.__qualname__}"
        counts[name] += 1
        referents = gc.get_referents(each)
        if issubclass(kind, CONTAINERS):
            counts[f"items of each {name}"] += len(each)
        if issubclass(kind, dict):
            referents += each  # the collector skips keys that are all strings
        owner = each.__name__ if kind is ModuleType else name
        if owner.startswith(("pyconsul", "tests")):
            for attribute, value in _attributes(each).items():
                referents.append(value)
                if issubclass(type(value), CONTAINERS):
                    counts[f"items of {owner}.{attribute}"] += len(value)
        for referent in referents:
            if id(referent) not in seen:
                seen.add(id(referent))
                found.append(referent)
    return counts


def _attributes(owner):
    if isinstance(owner, msgspec.Struct):
        return msgspec.structs.asdict(owner)
    slots = (slot for kind in type(owner).__mro__ for slot in vars(kind).get("__slots__", ()))
    return {slot: getattr(owner, slot, None) for slot in slots} | dict(getattr(owner, "__dict__", {}))


def growing(censuses):
    """The counts whose lowest value in the last third is well above their highest in the first, with all their values.

    So a buffer that fills and empties in turns is none of them.
    """
    third = len(censuses) // 3
    series = {name: [each.get(name, 0) for each in censuses] for name in censuses[-1]}
    return {
        name: values
        for name, values in series.items()
        if min(values[-third:]) - max(values[:third]) > NOISE_OF.get(name, NOISE)
    }
