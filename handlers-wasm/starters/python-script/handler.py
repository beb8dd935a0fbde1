"""Posts the number of an application's published addresses to a URL."""

import json
from urllib.request import Request, urlopen

from prelude import addresses, app, report, required, run

text = f"{app()}: {len(addresses())} published after {run['event']['kind']}"
urlopen(Request(required("url"), json.dumps({"text": text}).encode(), {"Content-Type": "application/json"}))
report(text)
