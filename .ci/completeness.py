"""Fails if a test has not run, unless ``allowed-skips.toml`` says why. It reads the records of ``outcomes.py``."""

import argparse
import json
import sys
import tomllib
from collections import Counter
from pathlib import Path

ALLOWED = Path(__file__).with_name("allowed-skips.toml")
TUTORIAL = "compat/platforms/docker_engine/test_tutorial_with_engines.py"
"""The project's purpose: nothing excuses its tests, not even their absence."""
IN_NO_STAGE = "no stage has run it"
LINES_MAX = 50


def listed_reason(allowed: list[dict[str, str]], test: str, message: str, markers: list[str]) -> str | None:
    """Why a test that was left out with this message need not run. None if it must."""
    if test.startswith(TUTORIAL):
        return None
    for entry in allowed:
        if "marker" in entry:
            if message == IN_NO_STAGE and entry["marker"] in markers:
                return entry["reason"]
        elif entry.get("test") in (None, test.partition("[")[0]) and message.startswith(entry["message"]):
            return entry["reason"]
    return None


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("records", nargs="*", type=Path, help="one for each stage")
    parser.add_argument("--of", type=Path, help="the record of a collection: each of its tests must have run")
    parser.add_argument("--all-markers", action="store_true", help="no marker excuses a test that has not run")
    options = parser.parse_args()
    records = [json.loads(path.read_text()) for path in filter(None, [options.of, *options.records])]
    markers = records[0]["collected"] if options.of else {}

    ran = {test for record in records for test in record["ran"]}
    left_out = {test: IN_NO_STAGE for test in markers if test not in ran}
    for record in records:
        left_out |= record["skipped"]
    tutorial = [test for test in markers if test.startswith(TUTORIAL)]
    left_out |= {test: "it is expected to fail" for test in tutorial if "xfail" in markers[test]}
    if options.of and not tutorial:
        left_out.setdefault(TUTORIAL, "it has no tests")

    allowed = tomllib.loads(ALLOWED.read_text())["skip"]
    if options.all_markers:
        allowed = [entry for entry in allowed if "marker" not in entry]
    reasons = {test: listed_reason(allowed, test, message, markers.get(test, [])) for test, message in left_out.items()}
    print(f"{len(ran)} tests have run.")
    for reason, count in Counter(filter(None, reasons.values())).items():
        print(f"{count} left out: {reason}")
    if unlisted := [f"{test}: {left_out[test]}" for test, reason in reasons.items() if not reason]:
        print(*unlisted[:LINES_MAX], sep="\n", flush=True)
        remedy = "Have .ci/fetch get what they need, and run it again"
        if options.of:
            passed = ", ".join(path.stem for path in options.records) or "none"
            remedy = f"The stages that have passed since the last fetch: {passed}. Run the others"
        sys.exit(f"{len(unlisted)} left out without a listed reason. {remedy}. Exceptions go into .ci/{ALLOWED.name}.")


if __name__ == "__main__":
    main()
