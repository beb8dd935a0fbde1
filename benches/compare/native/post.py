"""A handler for serf that posts its event, for ../one_post.py."""

import json
import os
from urllib.request import Request, urlopen

body = json.dumps({"text": os.environ["SERF_EVENT"]}).encode()
urlopen(Request("http://127.0.0.1:8090/", body, {"Content-Type": "application/json"}))
