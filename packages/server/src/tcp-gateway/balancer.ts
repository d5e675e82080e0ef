/**
 * Chooses the endpoint for each connection through the gateway, by the rules of SRV records (RFC 2782): the lowest priority that has an
 * active endpoint, and within it by weight, or round-robin where no endpoint has one.
 */
import type { Random } from "@quorate/platform";

export interface GatewayEndpoint {
  /** A name or an IP address, without brackets. */
  readonly host: string;
  readonly port: number;
  /** The lowest is preferred. Default: 0. */
  readonly priority?: number;
  /** Its share among the endpoints of its priority. Default: 0. */
  readonly weight?: number;
}

/** Beside endpoints with a weight, those without get one of so many connections. */
const UNWEIGHTED_ODDS = 100;

/** "host:2379" or "[::1]:2379" */
export function addressText({ host, port }: GatewayEndpoint): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

export class Balancer {
  /** The endpoints that have failed a connection, and have accepted none since. */
  readonly inactive: Set<GatewayEndpoint> = new Set();
  readonly #endpoints: readonly GatewayEndpoint[];
  readonly #random: Random;
  #turn = 0;

  constructor(endpoints: readonly GatewayEndpoint[], random: Random) {
    this.#endpoints = endpoints;
    this.#random = random;
  }

  /**
   * The next endpoint for a connection that has `tried` these in vain; null if none is left. Inactive endpoints come last, so that a
   * cluster which is back does not stay unreachable until the next probe.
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
