/**
 * Keeps HAProxy's server list in sync with the service registry:
 *
 *     node balancer.ts /etc/haproxy/haproxy.cfg /etc/haproxy/web.cfg "systemctl reload haproxy"
 *
 * HAProxy reads both files; on Debian, add the second with EXTRAOPTS="-f /etc/haproxy/web.cfg" in /etc/default/haproxy.
 * Operators write the first, and this program writes the second. Run it as a service that restarts automatically.
 */
import { exec, execFile } from "node:child_process";
import { rename, writeFile } from "node:fs/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { connect } from "@quorate/client";
import { type Instance, type Roster, watchService } from "@quorate/client/recipes";
import { addressesOf, backend, isAddress } from "./backend.ts";

/** The debounce time: changes within it share one reload. */
const GATHER_MS = 250;
const RETRY_MS = 5_000;

const [main = "/etc/haproxy/haproxy.cfg", list = "/etc/haproxy/web.cfg", reload = "systemctl reload haproxy"] =
  process.argv.slice(2);

/** Validates the configuration with HAProxy, replaces the file atomically, and reloads. */
async function load(configuration: string): Promise<void> {
  const draft = `${list}.new`;
  await writeFile(draft, configuration, { flush: true });
  await promisify(execFile)("haproxy", ["-c", "-f", main, "-f", draft]);
  await rename(draft, list);
  await promisify(exec)(reload);
}

async function follow(web: Roster<Instance>): Promise<void> {
  // HAProxy's state is unknown at startup, so the first list is always loaded.
  let loaded = "";
  for await (const { members } of web.changes()) {
    for (const [id, { address }] of members) {
      if (!isAddress(address)) console.error(`${JSON.stringify(id)} is left out: its address has to be HOST:PORT`);
    }
    for (;;) {
      await sleep(GATHER_MS);
      const addresses = addressesOf(web.members.values());
      const configuration = backend("web", addresses);
      // Never load an empty list: an empty registry almost certainly means a mistake or data loss.
      if (addresses.length === 0 || configuration === loaded) break;
      try {
        await load(configuration);
        loaded = configuration;
        console.log(`HAProxy has ${addresses.join(", ")}`);
        break;
      } catch (error) {
        console.error(`HAProxy stays as it is: ${(error as Error).message}`);
        await sleep(RETRY_MS);
      }
    }
  }
}

await using store = connect(process.env.ETCDCTL_ENDPOINTS ?? "http://localhost:2379");
await using web = await watchService(store, "web");
await follow(web);
