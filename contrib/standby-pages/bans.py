"""Finds out whether CrowdSec on this server could ban the other one, and how to exempt that server."""

import ipaddress
import re
import socket
from contextlib import suppress
from pathlib import Path

from common import NAME
from host import is_running

WHITELISTS = Path("/etc/crowdsec/parsers/s02-enrich")
LISTED_ADDRESSES = re.compile(r"""^ *- +["']?([0-9a-fA-F:./]+)["']? *(?:#.*)?$""", re.MULTILINE)
# With this tag in picored, a server tells the other one not to crawl.
BAN_TAG = {"crowdsec": "not-exempt"}


def is_whitelisted(text: str, address: str) -> bool:
    # With a filter, a whitelist may cover only ssh, or one path.
    keys = re.findall(r"^(\w+):", text, re.MULTILINE)
    if "whitelist" not in keys or "filter" in keys:
        return False
    for entry in LISTED_ADDRESSES.findall(text):
        with suppress(ValueError):
            if ipaddress.ip_address(address) in ipaddress.ip_network(entry, strict=False):
                return True
    return False


def would_ban(address: str) -> bool:
    if not is_running("crowdsec"):
        return False
    texts = [file.read_text(errors="replace") for file in WHITELISTS.glob("*.yaml") if file.is_file()]
    return not any(is_whitelisted(text, address) for text in texts)


def describe_ban(server: str) -> str:
    return f"CrowdSec would ban {server} for its crawl. Run `{NAME} on`, which prints the commands that exempt it"


def describe_exemption(address: str) -> str:
    whitelist = rf'name: picored/{NAME}\nwhitelist:\n  reason: the other server\n  ip:\n    - "{address}"\n'
    return f"""CrowdSec would ban {address} for its crawl or its visitors, which stops the copies.
Exempt that address with these commands on {socket.gethostname()}, and then run `{NAME} on` again:
  sudo mkdir -p {WHITELISTS}
  printf '{whitelist}' |
    sudo tee {WHITELISTS}/{NAME}.yaml
  sudo systemctl restart crowdsec
  sudo cscli decisions delete --ip {address}"""
