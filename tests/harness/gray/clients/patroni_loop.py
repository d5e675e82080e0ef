"""Patroni's rows of ../client-matrix.ts: the loop of a primary, with Patroni's own class for etcd and without PostgreSQL."""
import logging
import sys
import time

from patroni.dcs import get_dcs
from patroni.dcs import etcd3  # Loads before "loaded".
from patroni.exceptions import DCSError

hosts = [url.removeprefix("http://") for url in sys.argv[1].split(",")]
scope = sys.argv[2].removeprefix("/service/")


def say(line):
    sys.stdout.write(line + "\n")
    sys.stdout.flush()


class WatchErrors(logging.Handler):
    def emit(self, record):
        if record.getMessage().startswith("watchprefix failed"):
            say("error " + record.getMessage())


logging.getLogger().addHandler(WatchErrors(logging.ERROR))
say("loaded")
input()

times = {"ttl": 20, "loop_wait": 1, "retry_timeout": 9}
dcs = get_dcs({"scope": scope, "name": "a", **times, "etcd3": {"hosts": hosts, "use_proxies": len(hosts) == 1}})
while not dcs.attempt_to_acquire_leader():
    time.sleep(1)
while dcs.get_cluster().is_unlocked():
    time.sleep(0.1)

config_version = None
while True:
    try:
        cluster = dcs.get_cluster()
        if cluster.config and cluster.config.version != config_version:
            config_version = cluster.config.version
            say("saw")

        # Patroni demotes PostgreSQL if it is not the leader. After a DCSError, its failsafe may keep the primary.
        is_leader = not cluster.is_unlocked() and dcs.update_leader(cluster, None)
        say("wrote" if is_leader else "lost")
    except DCSError as error:
        say(f"failed {error!r}")
    time.sleep(1)
    dcs.watch(None, 0)
