/**
 * Chooses among the IP addresses of one name. A name may have an address for each member, as a headless Service of
 * Kubernetes does, and Node would take the first that accepts the connection, even if its member is paused or
 * partitioned.
 */
import { isIP, type LookupFunction, type Socket } from "node:net";
import { StatusResponse } from "@quorate/api/messages";
import { isNoLeaderOrLearner, kindOf, methods } from "@quorate/client/cluster";
import { ipsOf } from "@quorate/client/machine";
import { NO_BYTES, nullOnError } from "@quorate/platform";
import { RpcClient, type RpcClientOptions, StatusCode } from "@quorate/rpc";

/** How long the first address is preferred, before the others are asked too. */
const HEAD_START_MS = 250;
/** How long the choice may take. Callers add it to their timeouts, because a slow link uses it up. */
export const CHOICE_MS = 750;

/**
 * The address last chosen for each `host:port`, which is asked first the next time. It is kept for the whole process:
 * a command learns which member an endpoint leads to, and then calls that member with another client, while resolvers
 * rotate their addresses.
 */
const CHOSEN: Map<string, string> = new Map();

/** The option of `net.connect` that decides which addresses it tries for a name. TLS still verifies the name. */
export interface Lookup {
  readonly lookup: LookupFunction;
}

/**
 * Creates an RPC client whose every connection goes to a voter with a leader, if the name has one among its addresses,
 * or else to a member that responds. `dial` opens a socket to the name.
 */
export function clientOfBestAddress(
  options: Omit<RpcClientOptions, "connect">,
  dial: (lookup: Lookup, isProbe: boolean) => Socket,
): RpcClient {
  const probeOf = (ip: string): RpcClient => new RpcClient({ ...options, connect: () => dial(onlyAt(ip), true) });
  const lookup = lookupBy((host) => bestFirst(host, probeOf, options));
  return new RpcClient({ ...options, connect: () => dial(lookup, false) });
}

/** Returns the option that dials a name at this address. */
export function onlyAt(ip: string): Lookup {
  return lookupBy(async () => [ip]);
}

function lookupBy(resolve: (host: string) => Promise<readonly string[]>): Lookup {
  return {
    lookup(host, { all }, found) {
      resolve(host).then(
        (ips) => {
          const addresses = ips.map((address) => ({ address, family: isIP(address) }));
          if (all === true) found(null, addresses);
          else found(null, addresses[0]!.address, addresses[0]!.family);
        },
        (error: Error) => found(error, []),
      );
    },
  };
}

/** Resolves with all addresses of `host`, in the order to try them. Rejects with the resolver's error. */
async function bestFirst(
  host: string,
  probeOf: (ip: string) => RpcClient,
  { authority, clock, timers }: Omit<RpcClientOptions, "connect">,
): Promise<readonly string[]> {
  const last = CHOSEN.get(authority);
  const ips = (await ipsOf(host)).sort((one, other) => Number(other === last) - Number(one === last));
  if (ips.length === 1) return ips;
  const deadlineMs = clock.monotonicMs() + CHOICE_MS;
  const probes: RpcClient[] = [];
  const responding: string[] = [];
  let failedCount = 0;
  const best = await new Promise<string | null>((choose) => {
    const ask = async (ip: string): Promise<void> => {
      probes.push(probeOf(ip));
      const isServing = await hasLeader(probes.at(-1)!, deadlineMs);
      if (isServing === true) {
        headStart.cancel();
        return choose(ip);
      }
      if (isServing === false) responding.push(ip);
      if (++failedCount === ips.length) return choose(null);
      headStart.cancel();
      // If nothing listens at one of two addresses, as at ::1 for `localhost`, there is nothing left to choose.
      if (ips.length === 2 && probes.length === 1 && isServing === null) choose(null);
      else askOthers();
    };
    const askOthers = (): void => {
      for (const ip of ips.slice(probes.length)) void ask(ip);
    };
    const headStart = timers.after(HEAD_START_MS, askOthers);
    void ask(ips[0]!);
  });
  for (const probe of probes) probe.close();
  if (best !== null) CHOSEN.set(authority, best);
  return [...new Set([...(best === null ? responding : [best]), ...ips])];
}

/** Resolves with whether the member is a voter with a leader, or with null if no member responds. */
function hasLeader(probe: RpcClient, deadlineMs: number): Promise<boolean | null> {
  return new Promise((resolve) => {
    // A member checks this header before it asks for a login.
    const options = { deadlineMs, metadata: [["hasleader", "true"]] as const };
    probe.unary(methods.status.path, NO_BYTES, options, (error, response) => {
      if (error === null) resolve(isVoter(response!));
      else if (error.code === StatusCode.DeadlineExceeded || kindOf(error) === undefined) resolve(null);
      else resolve(!isNoLeaderOrLearner(error));
    });
  });
}

function isVoter(status: Uint8Array): boolean | null {
  return nullOnError(() => !StatusResponse.decode(status).isLearner);
}
