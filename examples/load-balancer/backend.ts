/** Generates the backend section of HAProxy's configuration, for balancer.ts. */
import { isIPv6 } from "node:net";
import type { Instance } from "@quorate/client/recipes";

/** A name, an IPv4 address, or an IPv6 address in brackets; then a port. */
const ADDRESS = /^(?:[\w-]+(?:\.[\w-]+)*|\[([\da-f:.]+)\]):(\d{1,5})$/i;

/**
 * Validates a registered address. Otherwise it could inject configuration lines, and one bad address would make HAProxy
 * reject all servers.
 */
export function isAddress(text: string): boolean {
  const [, ipv6 = "::", port] = ADDRESS.exec(text) ?? [];
  return isIPv6(ipv6) && Number(port) >= 1 && Number(port) <= 65_535;
}

/** Returns the valid addresses, deduplicated and sorted. */
export function addressesOf(instances: Iterable<Instance>): string[] {
  return [...new Set(Array.from(instances, ({ address }) => address).filter(isAddress))].sort();
}

export function backend(name: string, addresses: readonly string[]): string {
  // HAProxy's server names cannot contain brackets.
  const servers = addresses.map((address) => `  server ${address.replaceAll(/[[\]]/g, "")} ${address}\n`);
  return `# Written by balancer.ts: changes get lost.\nbackend ${name}\n${servers.join("")}`;
}
