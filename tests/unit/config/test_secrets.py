"""What is said about a configuration does not repeat its secrets."""

import ast
import json
import logging
import re
from pathlib import Path

import pytest

import pyconsul
from pyconsul.agent.info.debug_config import debug_config
from pyconsul.agent.validation import check_all
from pyconsul.codec.redact import redact
from pyconsul.config.build import load
from pyconsul.config.checks import TAKE_OVER_IN_CONTAINER
from pyconsul.errors import ConfigError
from pyconsul.logs.log_lines import json_line, text_line

pytestmark = pytest.mark.access_control

SECRET = "s3cr3t"
GOSSIP_KEY = f"{SECRET}{'A' * 37}="
PEM = f"-----BEGIN EC PRIVATE KEY-----\\nAAAA\\n{SECRET}\\n-----END EC PRIVATE KEY-----"


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def configuration(*words):
    return load(["-data-dir=d", "-bind=127.0.0.1", *words])


def refusal(*words):
    with pytest.raises(ConfigError) as caught:
        check_all(configuration(*words))
    return str(caught.value)


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ('retry_join_wan = ["anything=SECRET provider=os a={{"]', "retry_join_wan: error parsing"),
        ('retry_join = [["exec=find SECRET", "provider=os password = SECRET"]]', "'retry_join[0]' expected type"),
        ('retry_join "exec=find SECRET"', "exec=find hidden"),
        ('retry_join "provider=os password = SECRET"', "password =hidden"),
        (r'retry_join = ["provider=os password=\"a SECRET\" a={{ b }}"]', "retry_join: error parsing"),
        ('retry_join = [["provider=linode api_token=SECRET", "a"]]', "'retry_join[0]' expected type"),
        ('retry_join "provider=aws secret_access_key=SECRET"', "expected start of object"),
        ('encrypt = ["SECRET", "SECRET"]', "'encrypt' expected type 'string'"),
        ("encrypt = SECRET", "At 1:11: Unknown token"),
        ('encrypt "SECRET"', "key 'encrypt hidden' expected"),
        ('encrypt = "SECRET"', "illegal base64"),
        ("acl { tokens { agent = SECRET } }", "texts stand in double quotes"),
        ('acl { tokens { agent "SECRET" } }', "key 'agent hidden' expected"),
        ('acl { tokens { "SECRET" } }', "key 'hidden' expected"),
        ('acl { tokens { default { a = "SECRET" } } }', "'acl.tokens.default' expected type"),
        ('acl { enabled { tokens { agent = "SECRET" } } }', "'acl.enabled' expected type"),
        ('acl_master_token = ["SECRET", "a"]', "'acl_master_token' expected type"),
        ('service { name = "a" token = ["SECRET", "a"] }', "'service.token' expected type"),
        ('check { header { Authorization = [["SECRET"]] } }', "'check.header[Authorization][0]' expected"),
        ('client_addr = "me:SECRET@a"', "invalid ip address: me:hidden@a"),
        (f'tls {{ defaults {{ cert_file = "a.hcl" key_file = "{PEM}" }} }}', "Failed to load cert/key pair"),
    ],
)
def test_the_error_for_a_refused_value_shows_no_secret(text, said):
    Path("a.hcl").write_text(text.replace("SECRET", SECRET))
    found = refusal("-config-file=a.hcl")
    assert said in found and SECRET not in found


@pytest.mark.parametrize(
    "words",
    [
        ["-retry-join", "provider=aws", f"secret_access_key={SECRET}"],
        ["-retry-join=exec=find", SECRET],
        ["oops", "-retry-join", f"exec=find '{SECRET}'"],
        ["oops", "-encrypt", SECRET],
        ["oops", f"-encrypt={SECRET}"],
        ["oops", "-hcl", f'acl {{ tokens {{ agent = "{SECRET}" }} }}'],
        ["-encrypt=", GOSSIP_KEY],
        [f"---encrypt={SECRET}"],
    ],
)
def test_the_error_for_a_refused_command_line_shows_no_secret(words):
    found = refusal(*words)
    assert "hidden" in found and SECRET not in found


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("http://me:p@s/s@host/a", "http://hidden@host/a"),
        ("https://bearer@host", "https://hidden@host"),
        ("http://host/?a=b&api_key=c&d=e", "http://host/?a=b&api_key=hidden&d=e"),
        ("lookup 'a=b access_key_id=c&d': no such host", "lookup 'a=b access_key_id=hidden': no such host"),
        ('password="a \\" b" c=d', "password=hidden c=d"),
    ],
)
def test_secrets_in_a_text_are_redacted(text, shown):
    assert redact(text) == shown


@pytest.mark.parametrize(
    "text",
    [
        "Invalid key: key size must be 16, 24 or 32 bytes",
        "http://host:8500/v1/kv/me@home?keys=&token=<hidden>",
        "-token-file=a enable_token_replication=true",
    ],
)
def test_a_text_without_secrets_is_not_redacted(text):
    assert redact(text) == text


@pytest.mark.parametrize("line_of", [text_line, json_line])
def test_secrets_are_redacted_in_the_log(line_of):
    url = f"http://me:{SECRET}@a/?token={SECRET}"
    record = logging.makeLogRecord({"msg": url, "levelno": 20, "pairs": {"a": url, "b": ["run", "-token", SECRET]}})
    assert "hidden" in line_of(record) and SECRET not in line_of(record)


@pytest.mark.parametrize(
    "text",
    [
        'auto_config { authorization { static { jwks_url = "https://me:SECRET@a/" } } }',
        'retry_join = ["exec=find SECRET", "exec=A=SECRET find", "provider=a key = SECRET", "provider=a SECRET"]',
        r'retry_join_wan = ["provider=os other=\"a SECRET\"", "provider=aws endpoint=https://me:SECRET@a"]',
        'telemetry { statsd_address = "me:SECRET@a:1" }',
        'watches { type = "nodes" args = ["run", "-token", "SECRET"] }',
    ],
)
def test_secrets_are_redacted_in_agent_self(text):
    shown = debug_config(configuration("-hcl", text.replace("SECRET", SECRET)), "id")
    assert SECRET not in json.dumps(shown)


@pytest.mark.parametrize("name", ["data", f"token={SECRET}", f"me:{SECRET}@a", f"exec=find {SECRET}"])
def test_error_for_a_consul_data_dir_redacts_the_path_and_keeps_the_migration_steps(name, monkeypatch):
    monkeypatch.setenv("PYCONSUL_IMAGE", "1")
    Path(name, "raft/wal").mkdir(parents=True)
    found = refusal("-server", f"-data-dir={name}")
    assert found.endswith(TAKE_OVER_IN_CONTAINER.format(redact(name))) and SECRET not in found


@pytest.mark.parametrize(
    "value",
    [
        "exec=find SECRET",
        "exec=find 'a' SECRET",
        r"exec=find \"a\" SECRET",
        "provider=os password = SECRET",
        "token=SECRET",
        "https://me:SECRET@a",
        "-----BEGIN EC PRIVATE KEY-----SECRET",
        GOSSIP_KEY,
    ],
)
@pytest.mark.parametrize(
    ("before", "remedy"),
    [("retry_join", " expected start of object ('{') or assignment ('=')"), ("log_level =", ". Valid log levels")],
)
def test_redacting_a_value_keeps_the_rest_of_the_error_message(before, value, remedy):
    found = refusal("-hcl", f'{before} "{value.replace("SECRET", SECRET)}"')
    assert remedy in found and SECRET not in found


def test_redaction_alters_no_string_literal_in_the_source_unless_exempt():
    """Errors, warnings and the log are searched for secrets as a whole, as they may quote other programs."""
    candidate = re.compile(r'"[^"\n]*(?:token|secret|passw|key|encrypt|exec)\w*=|[A-Z]=|"[^"\n]*\w@\w')
    damaged = set()
    for path in Path(pyconsul.__file__).parent.rglob("*.py"):
        source = path.read_text()
        if path.name == "redact.py" or not candidate.search(source):
            continue
        nodes = list(ast.walk(ast.parse(source)))
        docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
        texts = (node.value for node in nodes if isinstance(node, ast.Constant) and node not in docstrings)
        damaged.update(text for text in texts if isinstance(text, str) and redact(text) != text)
    assert damaged == {TAKE_OVER_IN_CONTAINER}
