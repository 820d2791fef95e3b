"""Random hosts and address templates."""

from ipaddress import ip_network
from pathlib import Path
from random import Random

from pyconsul.config.templates.rfc_blocks import BLOCKS
from pyconsul.config.templates.sockaddr import INSERTION_SORT_MAX

COMMON = ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "8.8.0.0/16", "2a00::/16", "fd00::/8", "fe80::/64")
RARE = (
    "100.64.0.0/10", "127.0.0.0/8", "169.254.0.0/16", "172.32.0.0/16", "192.0.0.0/24", "192.0.0.0/29", "192.0.2.0/24",
    "192.88.99.0/24", "198.18.0.0/15", "198.51.100.0/24", "203.0.113.0/24", "240.0.0.0/5", "64:ff9b::/96", "100::/64",
    "2001::/32", "2001:10::/28", "2001:200::/48", "2001:db8::/32", "2001:4860::/32", "2002::/16",
    "2002:c058:6301::/120", "fec0::/10",
)  # fmt: skip
NAMES = ("eth0", "eth1", "ens5", "docker0", "br-1a", "wg0")
PATTERNS = (*NAMES, "lo", "eth", "^e", "^eth[01]$", "eth.*|ens.*", r"eth\\d", "[[:digit:]]$", "(?i)ETH", "", "(")
FLAGS = (
    "up", "UP", "down", "broadcast", "loopback", "multicast", "point-to-point", "forwardable", "global unicast",
    "link-local unicast", "link-local multicast", "interface-local multicast", "unspecified",
)  # fmt: skip
ATTRIBUTES = (
    "Address", "binary", "broadcast", "first_usable", "flags", "hex", "host", "last_usable", "mask_bits", "name",
    "netmask", "network", "octets", "port", "size", "string", "type", "uint32", "uint128", "nope",
)  # fmt: skip
ORDERS = ("address", "default", "name", "port", "private", "size", "Type")
CONSTRUCTS = (
    "{{ LIST | attr ATTR }}",
    "{{LIST|join ATTR `,`}}",
    "{{ attr ATTR (LIST) }}",
    "{{ TEXT }}:8301 {{- /* and }} */ -}}  {{ TEXT }}",
    "{{ range LIST }}{{ attr ATTR . }} {{ else }}none{{ end }}",
    "{{ range $i, $e := LIST -}} {{ if $i }},{{ end }}{{ $e.Name }}={{ $e | attr ATTR }} {{- end }}",
    '{{ range $e := LIST }}{{ if eq .Name "eth0" "lo" }}{{ continue }}{{ end }}{{ .SockAddr }} {{ .Flags }}{{ end }}',
    "{{ range $i, $e := LIST }}{{ if ge $i 2 }}{{ break }}{{ end }}{{ attr ATTR $e }}{{ len $ }}{{ end }}",
    "{{ with $all := LIST }}{{ . | attr ATTR }}{{ len $all }}{{ else }}{{ TEXT }}{{ end }}",
    "{{ $ip := TEXT }}{{ if not $ip }}{{ $ip = TEXT }}{{ end }}{{ $ip }}",
    "{{ $ip := TEXT }}{{ with LIST }}{{ $ip := attr ATTR . }}{{ $ip }}{{ end }}/{{ $ip }}",
    '{{ if TEXT }}a{{ else if gt (len (LIST)) 1 }}b{{ else }}c{{ end }}{{ ne (TEXT) "" }}',
    '{{ or (TEXT) (TEXT) "127.0.0.1" }} {{ TEXT | and (TEXT) }}',
    '{{ printf "%s:%d %v%%" (TEXT) 0x206d (lt (TEXT) "2") }}{{ TEXT | print "[" 1 2 }}{{ println "\\x41\\t" 1 }}',
    "{{ (index (LIST) 1).Name }} {{ index (LIST) 0 | attr ATTR }}",
    "{{ TEXT }}",
)
MISTAKES = (
    "{{",
    "{{ end }}",
    "{{ else }}",
    "{{ $x }}",
    "{{ }}",
    '{{ "a" 1 }}',
    '{{ "\\d" }}',
    "{{ .Name }}",
    "{{ ( }}",
)


def host(random: Random, addresses: int) -> list[str]:
    """Commands of ``ip -batch`` for an empty network namespace. Loopback has two more addresses."""
    names = random.sample(NAMES, random.randint(1, 4))
    commands, up = ["link set lo up"], [name for name in names if random.random() < 0.8]
    for number, name in enumerate(names):
        if name == "wg0" and Path("/dev/net/tun").exists():
            commands.append(f"tuntap add {name} mode tun")
        else:
            commands.append(f"link add {name} type veth peer name peer{number}")
        commands += [f"link set {name} addrgenmode none", *[f"link set {name} up"] * (name in up)]
    for _ in range(addresses):
        block, name = ip_network(random.choice(COMMON * 4 + RARE)), random.choice([*names, *names, "lo"])
        ip = block[random.randrange(1, block.num_addresses - 1)]
        length = random.choice((8, 16, 24, 24, 31, 32) if ip.version == 4 else (16, 64, 64, 127, 128))
        more = "nodad" if ip.version == 6 else random.choice(["", "", f"label {name}:1"])
        commands.append(f"address replace {ip}/{length} dev {name} {more}")
    for name, metric in zip(up[: random.choice((0, 1, 1, 2))], random.sample(range(100), 2), strict=False):
        gateway = random.choice(["via 9.9.9.9 onlink"] * 3 + [""])
        commands.append(f"route add default dev {name} metric {metric} {gateway}")
    return commands


def template(random: Random, is_large: bool) -> str:
    """``is_large``: the host has more addresses than Go sorts by insertion, so only a total order is comparable."""
    text = random.choice(CONSTRUCTS[:2] * 8 + CONSTRUCTS[-1:] * 3 + CONSTRUCTS)
    fillers = {
        "LIST": lambda: _list(random, is_large),
        "TEXT": lambda: '"text"' if is_large else _text(random),
        "ATTR": lambda: f'"{random.choice(("address", "string") * 15 + ATTRIBUTES)}"',
    }
    for word, fill in fillers.items():
        while word in text:
            text = text.replace(word, fill(), 1)
    return text + (random.choice(MISTAKES) if random.random() < 0.02 else "")


def _text(random: Random) -> str:
    name = random.choice(("GetPrivateIP", "GetPublicIP", f'GetInterfaceIP "{random.choice(PATTERNS)}"'))
    return name.replace("IP", "IPs", random.random() < 0.4)


def _list(random: Random, is_large: bool) -> str:
    sources = ("All",) if is_large else ("All", "All", "All", "All", "Private", "Public", "Default")
    stages = [f"Get{random.choice(sources)}Interfaces"]
    if is_large:
        stages.append(f'sort "{random.choice(("type", "-type"))},{random.choice(("size", "-name"))},address"')
    return " | ".join(stages + [_filter(random) for _ in range(random.choice((0, 1, 1, 2, 2, 3)))])


def _filter(random: Random) -> str:
    def some(choices: tuple[object, ...], separator: str = "|") -> str:
        return separator.join(str(random.choice(choices)) for _ in range(random.choice((1, 1, 2, 3))))

    selectors = {
        "name": random.choice(PATTERNS),
        "address": random.choice(("^10", r"^1\\d\\d\\.", ":", "/24$", "[0-9]$", "fe80")),
        "flags": some(FLAGS),
        "flag": some(FLAGS),
        "network": some((*COMMON, "0.0.0.0/0", "10.1.2.3/9", "127.0.0.1", "::1", "8.8.0.0/17")),
        "RFC": some((1918, 6890, 6598, 1) + tuple(BLOCKS) * 2),
        "size": random.choice((8, 16, 24, 32, 64, "/24")),
        "type": some(("IPv4", "ipv4", "IPv6", "ip", "unix")),
        "port": random.choice(("0", "1")),
    }
    selector = random.choice(list(selectors))
    orders = tuple(sign + order for order in ORDERS for sign in ("", "+", "-", " -"))
    step = random.choice(("+1", "+2", "-1", "-3", "+300", "-70000", "+4294967296", "5"))
    return random.choice(
        (
            *[f'{random.choice(("include", "exclude"))} "{selector}" "{selectors[selector]}"'] * 8,
            *[f'limit {INSERTION_SORT_MAX} | sort "{some(orders, ",")}"'] * 4,
            f'unique "{random.choice(("name", "address", "name", "type"))}"',
            f"limit {random.randint(0, 3)}",
            f"offset {random.randint(-2, 2)}",
            f'math "{random.choice(("address", "network"))}" "{step}"',
            f'math "mask" "{random.choice((0, 8, 20, 24, 32, 48))}"',
        )
    )
