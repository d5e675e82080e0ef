/**
 * Discovers the TCP gateway's endpoints through DNS SRV records, and checks at startup that none of them is the gateway
 * itself.
 */
import { once } from "node:events";
import type { ClientTls } from "@quorate/host/tls/client-tls";
import type { NameService } from "@quorate/lifecycle/bootstrap/discovery-deps";
import { type Log, plainAddress, type Timers } from "@quorate/platform";
import { addressText, type GatewayEndpoint } from "./balancer.ts";

/** The gateway cannot start. The message names the cause. */
export class GatewayError extends Error {
  readonly kind = "Gateway";
}

export interface Discovery {
  readonly domain: string;
  /** The suffix of the SRV service names. May be empty. */
  readonly serviceName: string;
  /** If true, endpoints without TLS are accepted and no certificate is verified. */
  readonly isInsecure: boolean;
  /** Used to verify the endpoints' certificates. Null leaves verification to the clients. */
  readonly tls: Pick<ClientTls, "connect"> | null;
  readonly names: NameService;
  readonly timers: Timers;
  readonly log: Log;
}

const HANDSHAKE_TIMEOUT_MS = 5000;
/** The maximum number of SRV records per service. Further ones are ignored. */
const RECORDS_MAX = 100;

/**
 * Resolves with the acceptable endpoints, possibly none, from `_etcd-client-ssl._tcp.DOMAIN` and
 * `_etcd-client._tcp.DOMAIN`. Rejects with GatewayError if neither name has records.
 */
export async function discoverEndpoints(discovery: Discovery): Promise<GatewayEndpoint[]> {
  const { domain, serviceName, isInsecure, names, log } = discovery;
  const problems: string[] = [];
  const lookUp = async (service: string): Promise<GatewayEndpoint[]> => {
    const name = `_${service}${serviceName === "" ? "" : `-${serviceName}`}._tcp.${domain}`;
    const records = await names.services(name).catch((error: Error) => {
      problems.push(error.message);
      return [];
    });
    return records
      .slice(0, RECORDS_MAX)
      .map(({ target, ...rest }) => ({ ...rest, host: target.replace(/\.$/, "") }))
      .filter(({ host }) => host !== "");
  };
  const secure = await lookUp("etcd-client-ssl");
  const plain = await lookUp("etcd-client");
  if (problems.length === 2) throw new GatewayError(`dns lookup errors: ${problems.join(" and ")}`);
  const all = [...secure, ...plain];
  log.info("discovered cluster from SRV", { "srv-server": domain, endpoints: all.map(addressText) });
  if (isInsecure) return all;
  const rejections = [
    ...(await Promise.all(secure.map((endpoint) => certificateProblemOf(endpoint, discovery)))),
    ...plain.map(() => "it has no TLS, which needs --insecure-discovery"),
  ];
  for (const [i, error] of rejections.entries()) {
    if (error !== null) log.warn("ignored a discovered endpoint", { address: addressText(all[i]!), error });
  }
  return all.filter((_, i) => rejections[i] === null);
}

/**
 * Checks that the endpoint has a trusted certificate for the discovery domain or for the endpoint's own host name.
 * Resolves with null if it does, and otherwise with a description of the problem.
 */
async function certificateProblemOf(
  endpoint: GatewayEndpoint,
  { domain, tls, timers }: Discovery,
): Promise<string | null> {
  if (tls === null) return null;
  let problem = "";
  for (const name of [domain.replace(/\.$/, ""), endpoint.host]) {
    const socket = tls.connect({ host: endpoint.host, port: endpoint.port }, name).on("error", () => {});
    const timer = timers.after(HANDSHAKE_TIMEOUT_MS, () => socket.destroy(new Error("the TLS handshake timed out")));
    try {
      await once(socket, "secureConnect");
      // A rejected certificate destroys the socket during the "secureConnect" event.
      if (!socket.destroyed) return null;
      problem = socket.errored!.message;
    } catch (error) {
      return (error as Error).message || "it does not accept connections";
    } finally {
      timer.cancel();
      socket.destroy();
    }
  }
  return problem;
}

export interface Listening {
  /** The IP address that the gateway listens on, or undefined for all addresses. */
  readonly host: string | undefined;
  readonly port: number;
  /** The IP addresses of this machine's interfaces. */
  readonly ownAddresses: readonly string[];
}

/**
 * Rejects with GatewayError if an endpoint does not resolve, or resolves to the gateway, which would then connect to
 * itself in a loop.
 */
export async function checkEndpoints(
  endpoints: readonly GatewayEndpoint[],
  listening: Listening,
  names: NameService,
): Promise<void> {
  for (const endpoint of endpoints) {
    const addresses = await names.addresses(endpoint.host).catch((cause: unknown) => {
      throw new GatewayError(`failed to resolve endpoint host: ${endpoint.host}`, { cause });
    });
    if (endpoint.port === listening.port && addresses.some((address) => leadsTo(plainAddress(address), listening))) {
      throw new GatewayError(
        `SRV or endpoint (${addressText(endpoint)}) should not resolve to the gateway listen addr`,
      );
    }
  }
}

function leadsTo(address: string, { host = "::", ownAddresses }: Listening): boolean {
  // The kernel treats a connection to the unspecified address as one to loopback.
  const dialled = { "0.0.0.0": "127.0.0.1", "::": "::1" }[address] ?? address;
  const isEverywhere = host === "::" || (host === "0.0.0.0" && !dialled.includes(":"));
  return isEverywhere ? dialled.startsWith("127.") || ownAddresses.includes(dialled) : dialled === host;
}
