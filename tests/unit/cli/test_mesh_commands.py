"""``config``, ``intention`` and ``connect ca`` against the API: texts and exit codes are Consul's."""

from pathlib import Path

from tests.unit.cli.canned_agent import Run

DUPLICATE = 'Unexpected response code: 500 (Sources[1] defines "web" more than once)'


def test_intention_commands_have_the_expected_output_and_exit_codes(run: Run, environ: dict[str, str]) -> None:
    for line, code, stdout, stderr in (
        ("list", 2, "", "There are no intentions.\n"),
        ("create web db", 0, "Created: web => db (allow)\n", ""),
        ("create web db", 1, "", f'Error creating intention "web => db (allow)": {DUPLICATE}\n'),
        ("create -deny * db", 0, "Created: * => db (deny)\n", ""),
        ("create -allow -deny a b", 1, "", "Only one of -allow or -deny may be specified.\n"),
        ("match db", 0, "web => db (allow)\n* => db (deny)\n", ""),
        ("match -source web", 0, "web => db (allow)\n* => db (deny)\n", ""),
        ("check web db", 0, "Allowed\n", ""),
        ("check mail db", 1, "Denied\n", ""),
        ("check web", 2, "", "Error: command requires exactly two arguments: src and dst\n"),
        ("get no such", 1, "", 'Intention not found with source "no" and destination "such"\n'),
        ("delete web db", 0, "Intention deleted.\n", ""),
        ("delete web db", 0, "Intention deleted.\n", ""),
        ("check web db", 1, "Denied\n", ""),
    ):
        assert run("intention", *line.split(), environ=environ) == (code, stdout, stderr), line
    header, rule = run("intention", "list", environ=environ)[1].splitlines()
    assert header.split() == ["ID", "Source", "Action", "Destination", "Precedence"]
    identity, *rest = rule.split()
    assert rest == ["*", "deny", "db", "8"]
    shown = run("intention", "get", identity, environ=environ)[1]
    assert shown.startswith(f"Source:       *\nDestination:  db\nAction:       deny\nID:           {identity}\n")


def test_intention_get_shows_an_intention_of_a_config_entry_which_has_no_creation_time(
    run: Run, environ: dict[str, str]
) -> None:
    entry = b'{"Kind": "service-intentions", "Name": "db", "Sources": [{"Name": "web", "Action": "allow"}]}'
    assert run("config", "write", "-", stdin=entry, environ=environ)[0] == 0
    shown = "Source:       web\nDestination:  db\nAction:       allow\n"
    assert run("intention", "get", "web", "db", environ=environ) == (0, shown, "")


def test_config_commands_have_the_expected_output_and_exit_codes(
    run: Run, environ: dict[str, str], tmp_path: Path
) -> None:
    file = tmp_path / "web.hcl"
    file.write_text('Kind = "service-defaults"\nName = "web"\nProtocol = "http"\n')
    web = ("-kind=service-defaults", "-name=web")
    missing = 'Unexpected response code: 404 (Config entry not found for "service-defaults" / "web")'
    for line, code, stdout, stderr in (
        (("write", str(file)), 0, "Config entry written: service-defaults/web\n", ""),
        (
            ("write", "a", "b"),
            1,
            "",
            "Must provide exactly one positional argument to specify the config entry to write\n",
        ),
        (("list", "-kind=service-defaults"), 0, "web\n", ""),
        (("list",), 1, "", "Must specify the -kind parameter\n"),
        (("delete", *web, "-cas", "-modify-index=1"), 1, "", "Config entry not deleted: service-defaults/web\n"),
        (("delete", *web), 0, "Config entry deleted: service-defaults/web\n", ""),
        (("read", *web), 1, "", f"Error reading config entry service-defaults/web: {missing}\n"),
    ):
        assert run("config", *line, environ=environ) == (code, stdout, stderr), line
    entry = b'{"Kind": "service-defaults", "Name": "db", "MaxInboundConnections": 5}'
    assert run("config", "write", "-", stdin=entry, environ=environ)[0] == 0
    assert '"MaxInboundConnections": 5,' in run("config", "read", web[0], "-name=db", environ=environ)[1]


def test_connect_ca_sets_and_shows_the_configuration(run: Run, environ: dict[str, str], tmp_path: Path) -> None:
    file = tmp_path / "ca.json"
    file.write_text('{"Provider": "consul", "Config": {"LeafCertTTL": "24h"}}')
    assert run("connect", "ca", "set-config", f"-config-file={file}", environ=environ) == (
        0,
        "Configuration updated!\n",
        "",
    )
    code, stdout, _ = run("connect", "ca", "get-config", environ=environ)
    assert code == 0 and stdout.startswith(
        '{\n\t"Provider": "consul",\n\t"Config": {\n\t\t"IntermediateCertTTL": "8760h",\n'
    )
    assert '"LeafCertTTL": "24h"' in stdout
