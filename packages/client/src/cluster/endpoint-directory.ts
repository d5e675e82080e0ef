/**
 * The client's known endpoints, and the member expected at each endpoint. Some endpoints are configured; the others are
 * discovered from the member list. From the client's network, a discovered address may lead to an unrelated server. So
 * the client calls a discovered server only if two checks pass. The server must have the expected cluster and member
 * IDs. It must also know the {@link MarkerLease}, a lease that this client created to recognize its own store.
 */
import { areOtherHistories } from "@quorate/api";
import type { Clock, Random } from "@quorate/platform";
import type { ClientPlatform } from "./client-platform.ts";
import type { Credentials } from "./credentials.ts";
import { ENDPOINTS_MAX, type Endpoint, idOf, isOfThisMachine } from "./endpoints.ts";
import { isUnfit } from "./error-mapping.ts";
import type { Addresses } from "./host-addresses.ts";
import type { Member } from "./member-connection.ts";
import { leaseGrant, leaseKeepAlive, leaseTimeToLive } from "./rpc-methods.ts";

/** The member that responded at an endpoint. Its IDs are 0n for etcd before 3.5. */
export interface Identity {
  readonly endpoint: Endpoint;
  readonly clusterId: bigint;
  readonly memberId: bigint;
  /** The name of the member's history, if it has given one. */
  readonly history?: string;
}

/** A discovered endpoint, and the member that advertises it. */
export interface Learned {
  readonly endpoint: Endpoint;
  readonly memberId: bigint;
}

export class EndpointDirectory {
  readonly #given: readonly Endpoint[];
  /** The discovered endpoints, by URL. */
  #learned: ReadonlyMap<string, Learned> = new Map();
  /**
   * The configured endpoints that are known to belong to this cluster. An endpoint is added when a member responds at
   * that endpoint, or advertises it as a client URL.
   */
  readonly #own: Set<string> = new Set();
  /** The endpoints that the client has failed over from, the most recent one last. */
  #left: readonly Endpoint[] = [];
  #clusterId = 0n;
  #history: string | undefined;

  constructor(given: readonly Endpoint[], random: Random) {
    // Shuffle, so that clients with the same list spread over the members, also after a failover.
    this.#given = shuffled(given, random);
  }

  /**
   * Returns all endpoints in the order to try them. Those that the client has left come after the others, so that it
   * gets to every one in turn. `ordered` may change that order, but the endpoint that it left last stays last.
   */
  candidates(ordered: (all: Endpoint[]) => Endpoint[] = (all) => all): Endpoint[] {
    const byUrl = new Map<string, Endpoint>();
    for (const endpoint of this.#given) byUrl.set(endpoint.url, endpoint);
    for (const { endpoint } of this.#learned.values()) byUrl.set(endpoint.url, endpoint);
    const all = ordered(this.#inTurn([...byUrl.values()], ({ url }) => url));
    const last = this.#left.at(-1)?.url;
    return [...all.filter(({ url }) => url !== last), ...all.filter(({ url }) => url === last)];
  }

  /** The hosts of all endpoints, configured and discovered. */
  get hosts(): string[] {
    return this.candidates().map(({ host }) => host);
  }

  /** Returns `endpoint` once for each of its IP addresses, in the order to try them. */
  withIps(endpoint: Endpoint, { ips, areRemembered }: Addresses): Endpoint[] {
    const all = ips.slice(0, ENDPOINTS_MAX).map((ip) => ({ ...endpoint, ip, isRemembered: areRemembered }));
    return this.#inTurn(all, idOf);
  }

  /** Records that the client has failed over from `endpoint`. */
  left(endpoint: Endpoint): void {
    this.#left = [...this.#left.filter((each) => idOf(each) !== idOf(endpoint)), endpoint].slice(-ENDPOINTS_MAX);
  }

  #inTurn(endpoints: Endpoint[], keyOf: (endpoint: Endpoint) => string): Endpoint[] {
    const left = this.#left.map(keyOf);
    return endpoints.sort((one, other) => left.lastIndexOf(keyOf(one)) - left.lastIndexOf(keyOf(other)));
  }

  /**
   * True if any endpoints were discovered from the member list. Before using such an endpoint, the client checks it
   * with the {@link MarkerLease} (a lease that identifies the client's store).
   */
  get hasLearned(): boolean {
    return this.#learned.size > 0;
  }

  /** True if a member has reported the cluster ID that {@link check} expects of the others. */
  get knowsCluster(): boolean {
    return this.#clusterId !== 0n;
  }

  isGiven({ url }: Endpoint): boolean {
    return this.#given.some((each) => each.url === url);
  }

  /**
   * Throws if the server at `endpoint` is not the expected member, or belongs to an unexpected cluster. An unexpected
   * cluster ID has two possible causes: the whole cluster was recreated at the same endpoints, or this one member has
   * moved to another cluster. So a new cluster ID is accepted only if all other endpoints have failed
   * (`isLastCandidate`). The same goes for another history under the same cluster ID. Neither is accepted at a remembered
   * IP address, which may have gone to another cluster's server.
   */
  check({ endpoint, clusterId, memberId, history }: Identity, isLastCandidate: boolean): void {
    const isSameCluster = !this.knowsCluster || clusterId === this.#clusterId;
    const mayHaveChanged = isLastCandidate && !endpoint.isRemembered;
    if (isSameCluster && !mayHaveChanged && areOtherHistories(history, this.#history)) {
      throw new Error("has another history than the members before it, as after a restore or a lost disk");
    }

    if (this.isGiven(endpoint)) {
      if (isSameCluster || (mayHaveChanged && this.#own.has(endpoint.url))) return;
      throw new Error(`belongs to cluster ${hex(clusterId)}, not to ${hex(this.#clusterId)} as the members before it`);
    }
    if (this.#learned.get(endpoint.url)?.memberId !== memberId || !isSameCluster) {
      throw new Error("a different server responds at this address, which a member advertises");
    }
  }

  /** Records that the member at `endpoint` has become the current member, which receives the client's calls. */
  found({ endpoint, clusterId, history }: Identity): void {
    this.#history = history;
    if (clusterId !== this.#clusterId) {
      this.#own.clear();
      this.#clusterId = clusterId;
    }
    if (!this.isGiven(endpoint)) return;
    // A configured endpoint is always trusted, and may now lead to a different store. So drop the endpoints that were
    // discovered earlier, which may belong to the previous store.
    this.#learned = new Map();
    this.#own.add(endpoint.url);
  }

  /**
   * Returns the client URLs from the member list that are usable and not already configured. `members` maps member IDs
   * to their advertised endpoints, as reported by the member `source`.
   */
  filterAdvertised(members: ReadonlyMap<bigint, readonly Endpoint[]>, source: Identity): Learned[] {
    const isSourceGiven = this.isGiven(source.endpoint);
    const all = [...members].flatMap(([memberId, endpoints]) => endpoints.map((endpoint) => ({ endpoint, memberId })));
    return all.filter(({ endpoint, memberId }) => {
      if (this.isGiven(endpoint)) {
        this.#own.add(endpoint.url);
        return false;
      }
      // Skip the advertised URL of the member that reported the list, since a configured endpoint already leads to that
      // member.
      if (isSourceGiven && memberId === source.memberId) return false;
      // A loopback address from a remote member refers to that member's host, not to the client's.
      return !isOfThisMachine(endpoint) || isOfThisMachine(source.endpoint);
    });
  }

  /** Replaces all discovered endpoints. */
  learn(learned: readonly Learned[], random: Random): void {
    this.#learned = new Map(shuffled(learned, random).map((each) => [each.endpoint.url, each]));
  }
}

function hex(id: bigint): string {
  return id.toString(16);
}

function shuffled<T>(items: readonly T[], random: Random): T[] {
  const result = [...items];
  for (let i = result.length - 1; i > 0; i--) {
    const j = random.below(i + 1);
    [result[i], result[j]] = [result[j]!, result[i]!];
  }
  return result;
}

/**
 * The TTL of the marker lease (a lease that the client creates to recognize its store at other endpoints). If a
 * partitioned client misses a renewal, it has about a minute to reconnect before the lease expires.
 */
const TTL_SECONDS = 120;
const RENEWAL_MS = 55_000;
/**
 * How long the client uses one marker lease (a lease that identifies its store) before replacing it with a new lease.
 * Restoring a backup revives the leases in the backup. If the marker lease never changed, the client would mistake a
 * restored copy for its own store.
 */
const AGE_MS = 600_000;

/**
 * A lease with a random ID that the client creates in order to recognize its store. A member at an endpoint discovered
 * from the member list receives no calls until it shows that it knows this lease. Cluster and member IDs are not enough
 * to recognize a store: they derive from URLs and the cluster token, so two stores started with the same flags have the
 * same IDs.
 */
export class MarkerLease {
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #credentials: Credentials;
  /** The lease ID; 0n until the first grant. */
  #lease = 0n;
  #grantedMs = 0;
  #renewedMs = Number.NEGATIVE_INFINITY;

  constructor({ clock, random }: ClientPlatform, credentials: Credentials) {
    this.#clock = clock;
    this.#random = random;
    this.#credentials = credentials;
  }

  /**
   * Creates the marker lease (which identifies the client's store) through `member`, or renews the lease if a renewal
   * is due. Rejects with RpcError.
   */
  async keep(member: Member): Promise<void> {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#renewedMs < RENEWAL_MS) return;
    await this.#leave(member);
    this.#renewedMs = nowMs;
  }

  async #leave(member: Member): Promise<void> {
    const credentials = this.#credentials;
    const isThere = this.#lease !== 0n && (await credentials.ask(member, leaseKeepAlive, { ID: this.#lease })).TTL > 0;
    if (isThere && this.#clock.monotonicMs() - this.#grantedMs < AGE_MS) return;
    const lease = randomId(this.#random);
    // If the previous lease is gone, store the new lease ID before sending the grant, because the grant's response may
    // be lost. If the previous lease still exists, keep using it until the grant succeeds.
    if (!isThere) this.#lease = lease;
    await credentials.ask(member, leaseGrant, { ID: lease, TTL: TTL_SECONDS });
    this.#lease = lease;
    this.#grantedMs = this.#clock.monotonicMs();
  }

  /**
   * Checks that `member` belongs to the client's store, by looking up the lease that the client created there. Rejects
   * if the member does not know the lease. The check may require a login.
   */
  async mustBeKnownTo(member: Member): Promise<void> {
    const isKnown = await this.#isKnownTo(member).catch((cause: Error) => {
      if (isUnfit(cause)) throw cause;

      // Wrap the error so that it is not treated as a login failure. This endpoint may lead to an unrelated store, and
      // a failed login there must not fail the calls that are waiting for a member.
      throw new Error(`${UNPROVEN}: ${cause.message}`, { cause });
    });
    if (!isKnown) throw new Error(UNPROVEN);
  }

  async #isKnownTo(member: Member): Promise<boolean> {
    if (this.#lease === 0n) return false;

    const request = { ID: this.#lease };
    const { TTL } = await this.#credentials.ask(member, leaseTimeToLive, request).catch((error: Error) => {
      if (!isUnfit(error)) throw error;
      // An unfit member refuses the lookup, but forwards a renewal.
      return this.#credentials.ask(member, leaseKeepAlive, request);
    });
    return TTL > 0;
  }
}

const UNPROVEN =
  "this address was discovered, and the server there could not be verified to belong to the same cluster";

/** Returns a positive ID, like the lease IDs that members choose. */
function randomId(random: Random): bigint {
  return (BigInt(random.below(2 ** 31)) << 32n) | BigInt(random.below(2 ** 32)) | 1n;
}
