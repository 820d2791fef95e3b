"""The tests of procedures fail if a page has drifted from its test, or does not name an interruption."""

import re
from pathlib import Path

import pytest

from tests.kit.processes import MANAGEMENT, acl_flags, call_api, new_token, wait_for, whole_cluster
from tests.process.procedures.bystander import CHECK, DNS, HEARTBEAT, KINDS, LOCK, RULES, Bystander
from tests.support.procedure import USUAL_INTERRUPTIONS, Code, Procedure, code_in, section

PAGE = """# Title

## Greet

1. Run `export
   WHO=NAME`, and set `a = 1`.
2. Then:

    ```
    $ echo $WHO NAMES
    NAME NAMES
    ```

    ```hcl
    b { c = 2 }
    ```

Meanwhile, [writes](other.md) **fail**.

```sh
echo one \\
two
```

## Other

```
# echo root
```
"""


@pytest.fixture
def page(tmp_path: Path) -> Procedure:
    (tmp_path / "page.md").write_text(PAGE)
    return Procedure(tmp_path / "page.md", "Greet", tmp_path, {"NAME": "db1"})


def test_commands_and_configuration_are_parsed_from_a_manual_page_with_their_step_numbers() -> None:
    assert list(code_in(section(PAGE, "Greet"))) == [
        Code("command", 1, "export WHO=NAME"),
        Code("span", 1, "a = 1"),
        Code("command", 2, "echo $WHO NAMES", "NAME NAMES\n"),
        Code("configuration", 2, "b { c = 2 }\n"),
        Code("command", 0, "echo one  two"),
    ]
    assert list(code_in(section(PAGE, "Other"))) == [Code("command", 0, "echo root")]


def test_commands_run_in_one_shell_with_placeholders_replaced(page: Procedure) -> None:
    with page:
        page.run("export")
        page.step = 2
        assert page.run("echo") == "db1 NAMES\n"
        assert page.configuration() == "b { c = 2 }\n"
        assert page.run("one") == "one two\n"


def test_a_command_fails_the_test_if_it_prints_something_else_than_the_page_shows(page: Procedure) -> None:
    with pytest.raises(AssertionError, match="but the page shows"):
        page.run("$WHO")  # without the export before it


def test_a_command_that_the_test_has_not_run_fails_the_test(page: Procedure) -> None:
    with pytest.raises(AssertionError, match=r"has not used.*echo one"), page:
        page.run("export")
        page.run("NAMES")
        page.configuration()


@pytest.mark.parametrize("words", ["echo", "pyconsul leave"])
def test_selecting_a_page_command_fails_unless_exactly_one_command_matches(page: Procedure, words: str) -> None:
    page.step = 1
    with pytest.raises(AssertionError, match="must match one command"):
        page.run(words)


def test_quoting_text_that_is_not_in_the_manual_section_fails_the_test(page: Procedure) -> None:
    page.says("Meanwhile, writes fail.")
    with pytest.raises(AssertionError, match="does not say"):
        page.says("root")


def test_a_section_names_the_usual_interruptions_only_if_it_links_to_them(page: Procedure) -> None:
    usual = "When a server stops, writes in flight may fail"
    page.names_interruption("writes fail")
    page.text += "[Another page](other.md#what-programs-notice)"
    with pytest.raises(AssertionError, match="does not say"):
        page.names_interruption(usual)
    page.text += f"[Programs notice that]({USUAL_INTERRUPTIONS[0]}#what-programs-notice)"
    page.names_interruption(usual)
    page.names_interruption("writes fail")
    with pytest.raises(AssertionError, match="does not say"):
        page.names_interruption("Change one server at a time")  # in another section of the linked page


def restart_noticeably(client, bystander):
    """Keeps the agent down until the bystander has noticed it, because a restart can fit between two attempts.

    The loss of the lock shows only once the agent answers again.
    """
    client.terminate()
    missed = {(kind, bystander.page.step) for kind in KINDS if kind != LOCK}
    wait_for("the bystander misses the agent", lambda: all(each in bystander.seen for each in missed))
    client.start()


@pytest.mark.slow
@pytest.mark.explore
def test_the_background_client_fails_the_test_on_undocumented_interruptions(page: Procedure, tmp_path: Path) -> None:
    with whole_cluster(tmp_path, 1) as cluster:
        client = cluster.start_client(2)
        cluster.wait_until_whole()
        with pytest.raises(AssertionError, match="does not name") as failure, Bystander(client, page) as bystander:
            bystander.step(1)
            call_api(client, "PUT", "/v1/agent/service/deregister/web")
            wait_for("the service and its check are missed", lambda: len(bystander.seen) == 2)
            bystander.register()
            bystander.wait_until_served()
            bystander.step(2)
            [session] = call_api(client, "GET", "/v1/session/list")
            call_api(client, "PUT", f"/v1/session/destroy/{session['ID']}")
            bystander.wait_until_served()
            bystander.step(3)
            bystander.allow(KINDS, "writes fail")
            restart_noticeably(client, bystander)
            bystander.wait_until_served()
            bystander.step(4)
            with bystander.allowing(KINDS, "writes fail"):
                restart_noticeably(client, bystander)
    unnamed = {(DNS, 1), (HEARTBEAT, 1), (LOCK, 2)}
    assert bystander.seen.keys() == {
        *unnamed,
        *((kind, step) for kind in KINDS for step in (3, 4)),
    }
    assert set(re.findall(r"\('(\w+)', (\d)\)", str(failure.value))) == {(kind, str(n)) for kind, n in unnamed}


@pytest.mark.slow
@pytest.mark.explore
def test_the_background_client_fails_a_step_if_its_check_updates_do_not_reach_the_catalog(
    page: Procedure, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A client agent remembers what the token may do, and accepts updates that the servers refuse."""
    with whole_cluster(tmp_path, 1, acl_flags(default_policy="allow", token_ttl="1h"), MANAGEMENT) as cluster:
        client = cluster.start_client(2)
        token = new_token(client, "web", RULES)
        with pytest.raises(AssertionError, match=f"{CHECK}.*DNS does not show"), Bystander(client, page, token) as each:
            [policy] = call_api(client, "GET", "/v1/acl/token/self", token=token)["Policies"]
            call_api(client, "PUT", "/v1/agent/token/agent", {"Token": token})  # Or the agent would use its own.
            reading = {"Name": "web", "Rules": RULES.replace("write", "read", 1)}
            call_api(client, "PUT", f"/v1/acl/policy/{policy['ID']}", reading)
            monkeypatch.setattr("tests.process.procedures.bystander.RECOVERY_SECONDS_MAX", 10)
            each.step(1)
