import { lookup, resolveSrv } from "node:dns/promises";
import type { NameService } from "@quorate/lifecycle/bootstrap/discovery-deps";

/** DNS lookups through the host's resolver. */
export const machineNames: NameService = {
  async services(name) {
    const records = await resolveSrv(name);
    return records
      .sort((a, b) => a.priority - b.priority || b.weight - a.weight)
      .map(({ name, port, priority, weight }) => ({ target: name, port, priority, weight }));
  },
  async addresses(host) {
    const found = await lookup(host, { all: true, order: "ipv4first" });
    return found.map((each) => each.address);
  },
};
