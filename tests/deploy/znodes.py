"""Writes or reads znodes on one server, and prints their data and Stat as a line of JSON. It runs on the host `admin`.

Usage: znodes.py SERVER [PREFIX]. With a prefix, it creates znodes; without, it reads all that were created.
"""

import json
import sys

from kazoo.client import KazooClient

client = KazooClient(sys.argv[1], timeout=40)
client.start(timeout=120)
if sys.argv[2:]:
    client.ensure_path("/app")
    paths = [f"/app/{sys.argv[2]}-{number}" for number in range(100)]
    pending = {path: client.create_async(path, path.encode(), include_data=True) for path in paths}
    znodes = {path: (path.encode(), response.get()[1]) for path, response in pending.items()}
else:
    client.sync("/")
    znodes = {f"/app/{name}": client.get(f"/app/{name}") for name in client.get_children("/app")}
# The session stays open: closing it is a transaction, which would record that the writes are committed.
print(json.dumps({path: [data.decode(), *stat] for path, (data, stat) in znodes.items()}), flush=True)
