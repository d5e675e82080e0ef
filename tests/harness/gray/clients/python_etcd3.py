"""python-etcd3's row of ../client-matrix.ts. That client takes one endpoint."""
import sys
import threading
import time
from urllib.parse import urlparse

import etcd3

url, prefix = urlparse(sys.argv[1]), sys.argv[2]


def say(line):
    sys.stdout.write(line + "\n")
    sys.stdout.flush()


def renew():
    while True:
        try:
            if lease.refresh()[0].TTL <= 0:
                say("lost")
        except Exception:
            pass
        time.sleep(2)


say("loaded")
input()

client = etcd3.client(url.hostname, url.port)
lease = client.lease(20)
client.put(prefix + "/leader", "a", lease)
client.timeout = 3
threading.Thread(target=renew, daemon=True).start()
client.add_watch_callback(prefix + "/config", lambda got: say("error watch" if isinstance(got, Exception) else "saw"))

while True:
    try:
        client.put(prefix + "/written", "")
        say("wrote")
    except Exception as error:
        say(f"failed {type(error).__name__}")
    time.sleep(0.3)
