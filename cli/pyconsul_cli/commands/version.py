"""The ``pyconsul version`` command, which prints the compatible Consul release, our version and our data format."""

from pyconsul.formats import FORMAT
from pyconsul.version import BUILD_DATE, CONSUL_API_VERSION, VERSION
from pyconsul_cli.command import FORMAT_FLAG, CliCommand, Context
lazy from pyconsul_cli.output import to_json

REVISION = f"pyconsul-{VERSION}"
PROTOCOL_DEFAULT, PROTOCOL_MIN, PROTOCOL_MAX = 2, 2, 3


def run(context: Context) -> int:
    if context.wants_json():
        protocols = {"Default": PROTOCOL_DEFAULT, "Min": PROTOCOL_MIN, "Max": PROTOCOL_MAX}
        facts = {
            "Version": CONSUL_API_VERSION,
            "Revision": REVISION,
            "Prerelease": "",
            "BuildDate": BUILD_DATE,
            "RPC": protocols,
            "Pyconsul": {"Version": VERSION, "DataFormat": FORMAT},
        }
        context.out(to_json(facts, indent=3))
        return 0
    context.out(
        f"Consul v{CONSUL_API_VERSION}\nRevision {REVISION}\nBuild Date {BUILD_DATE}\n"
        f"Protocol {PROTOCOL_DEFAULT} spoken by default, understands {PROTOCOL_MIN} to {PROTOCOL_MAX} "
        f"(agent will automatically use protocol >{PROTOCOL_DEFAULT} when speaking to compatible agents)\n"
        f"pyconsul v{VERSION}, data format {FORMAT}\n"
    )
    return 0


COMMANDS = {
    "version": CliCommand(
        run,
        flags=(FORMAT_FLAG,),
        about="Prints the Consul version that this program is compatible with, pyconsul's own version, and its data "
        "format. It does not query the running agent.",
        examples=("version -format=json",),
    )
}
