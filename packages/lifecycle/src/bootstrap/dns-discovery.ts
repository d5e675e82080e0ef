/**
 * Finds a new cluster's members in the SRV records of a domain: `_etcd-server-ssl._tcp.DOMAIN` for members that use
 * TLS, and `_etcd-server._tcp.DOMAIN` for members that do not. Both services are optional.
 *
 * The record that resolves to this member's advertised address gets this member's name. The other records are named by
 * number, starting from 0 for each service, so the first records of the two services count as one member with two URLs.
 * etcd does the same, and member IDs depend on this naming.
 */

import { parseUrl, type ServiceUrl } from "@quorate/membership";
import type { Log } from "@quorate/platform";
import { preferred } from "./configured-cluster.ts";
import type { NameService } from "./discovery-deps.ts";

export interface DnsDiscoveryOptions {
  readonly domain: string;
  /** The suffix of the SRV service names; may be empty. */
  readonly serviceName: string;
  /** This member's name. */
  readonly name: string;
  readonly advertisePeerUrls: readonly string[];
  readonly names: NameService;
  readonly log: Log;
}

export interface DnsDiscovery {
  /** The discovered members, each as `name=url`. */
  readonly nodes: readonly string[];
  /** The error of each SRV service that yielded no members, in query order. */
  readonly problems: readonly string[];
}

export async function discoverByDns(options: DnsDiscoveryOptions): Promise<DnsDiscovery> {
  const nodes: string[] = [];
  const problems: string[] = [];
  const suffix = options.serviceName === "" ? "" : `-${options.serviceName}`;
  for (const [scheme, base] of [
    ["https", "etcd-server-ssl"],
    ["http", "etcd-server"],
  ] as const) {
    const service = base + suffix;
    const outcome = await nodesOf(service, scheme, options);
    const found = typeof outcome === "string" ? [] : outcome;
    nodes.push(...found);
    if (typeof outcome === "string") problems.push(outcome);
    options.log.info(`get cluster for ${base} SRV`, {
      "service-scheme": scheme,
      "service-name": service,
      "server-name": options.name,
      "discovery-srv": options.domain,
      "advertise-peer-urls": options.advertisePeerUrls,
      "found-cluster": found,
      ...(typeof outcome === "string" ? { error: outcome } : {}),
    });
  }
  return { nodes, problems };
}

/** Returns the members in one service's SRV records, or an error message if there are none. */
async function nodesOf(
  service: string,
  scheme: "http" | "https",
  { domain, name, advertisePeerUrls, names }: DnsDiscoveryOptions,
): Promise<string[] | string> {
  const ours = new Map<string, ServiceUrl>();
  for (const text of advertisePeerUrls) {
    const url = parseUrl(text);
    try {
      ours.set(addressOf(preferred(await names.addresses(url.host)), url.port), url);
    } catch (error) {
      return (error as Error).message;
    }
  }
  const inQuery = (problem: string): string => `error querying DNS SRV records for _${service} ${problem}`;
  const nodes: string[] = [];
  let problem: string | null = null;
  try {
    let count = 0;
    for (const { target, port } of await names.services(`_${service}._tcp.${domain}`)) {
      const host = target.replace(/\.$/, "");
      let address: string;
      try {
        address = addressOf(preferred(await names.addresses(host)), port);
      } catch (error) {
        problem = (error as Error).message;
        continue;
      }
      const own = ours.get(address);
      // This member's SRV record gets the member's name, and the other records are named "0", "1" and so on. A record
      // that is skipped below still uses up a number.
      const nodeName = own === undefined ? String(count++) : name;
      const url = `${scheme}://${addressOf(host, port)}`;
      if (own !== undefined && own.scheme !== scheme) {
        problem = `bootstrap at ${url} from DNS for ${service} has scheme mismatch with expected peer ${own.text}`;
      } else {
        nodes.push(`${nodeName}=${url}`);
      }
    }
  } catch (error) {
    return inQuery((error as Error).message);
  }
  return nodes.length === 0 && problem !== null ? inQuery(problem) : nodes;
}

function addressOf(host: string, port: number): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}
