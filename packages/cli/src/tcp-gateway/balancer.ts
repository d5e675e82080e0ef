/**
 * Chooses the endpoint for each gateway connection by the rules of SRV records (RFC 2782). It takes the lowest priority
 * that has an active endpoint. Within that priority it chooses by weight, or round-robin if no endpoint has a weight.
 */
import type { Random } from "@quorate/platform";

export interface GatewayEndpoint {
  /** A name or an IP address, without brackets. */
  readonly host: string;
  readonly port: number;
  /** The SRV priority. Lower values are preferred. Default: 0. */
  readonly priority?: number;
  /** The SRV weight: the endpoint's share among those with the same priority. Default: 0. */
  readonly weight?: number;
}

/**
 * Endpoints without an SRV weight still get some traffic when others have a weight: together they receive one out of
 * this many connections.
 */
const UNWEIGHTED_ODDS = 100;

/** Formats an endpoint as "host:2379" or "[::1]:2379". */
export function addressText({ host, port }: GatewayEndpoint): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

export class Balancer {
  /** The endpoints whose most recent connection attempt failed. */
  readonly inactive: Set<GatewayEndpoint> = new Set();
  readonly #endpoints: readonly GatewayEndpoint[];
  readonly #random: Random;
  #turn = 0;

  constructor(endpoints: readonly GatewayEndpoint[], random: Random) {
    this.#endpoints = endpoints;
    this.#random = random;
  }

  /**
   * Returns the next endpoint that is not in `tried`, or null if none is left. Inactive endpoints (those whose last
   * connection attempt failed) come last. They are still tried, so that a cluster that is back up is reachable before
   * the next health probe.
   */
  pick(tried: ReadonlySet<GatewayEndpoint>): GatewayEndpoint | null {
    const untried = this.#endpoints.filter((endpoint) => !tried.has(endpoint));
    if (untried.length === 0) return null;
    const active = untried.filter((endpoint) => !this.inactive.has(endpoint));
    const usable = active.length > 0 ? active : untried;
    const best = Math.min(...usable.map(({ priority = 0 }) => priority));
    return this.#among(usable.filter(({ priority = 0 }) => priority === best));
  }

  #among(equals: readonly GatewayEndpoint[]): GatewayEndpoint {
    const totalWeight = equals.reduce((sum, { weight = 0 }) => sum + weight, 0);
    const unweighted = equals.filter(({ weight = 0 }) => weight === 0);
    if (totalWeight === 0 || (unweighted.length > 0 && this.#random.below(UNWEIGHTED_ODDS) === 0)) {
      return unweighted[this.#turn++ % unweighted.length]!;
    }
    let rest = this.#random.below(totalWeight);
    return equals.find(({ weight = 0 }) => {
      rest -= weight;
      return rest < 0;
    })!;
  }
}
