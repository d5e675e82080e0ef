/**
 * The client's known endpoints, and the member expected at each endpoint. Some endpoints are configured; the others are
 * discovered from the member list. From the client's network, a discovered address may lead to an unrelated server. So
 * a discovered server gets no calls unless it has the expected cluster and member IDs and knows this client's
 * {@link MarkerLease}.
 */
import type { Clock, Random } from "@quorate/platform";
import type { ClientPlatform } from "./client-platform.ts";
import type { Credentials } from "./credentials.ts";
import { type Endpoint, isOfThisMachine } from "./endpoints.ts";
import type { Member } from "./member-connection.ts";
import { leaseGrant, leaseKeepAlive, leaseTimeToLive } from "./rpc-methods.ts";

/** The member that responded at an endpoint. Its IDs are 0n for etcd before 3.5. */
export interface Identity {
  readonly endpoint: Endpoint;
  readonly clusterId: bigint;
  readonly memberId: bigint;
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
   * The configured endpoints that are known to belong to this cluster, because a member responded at the endpoint or
   * advertises it.
   */
  readonly #own: Set<string> = new Set();
  #clusterId = 0n;

  constructor(given: readonly Endpoint[], random: Random) {
    // Shuffle, so that clients with the same list spread over the members, also after a failover.
    this.#given = shuffled(given, random);
  }

  /** Returns all endpoints in the order to try them. `left`, the endpoint that just failed, is last. */
  candidates(left: Endpoint | null, ordered: (all: Endpoint[]) => Endpoint[] = (all) => all): Endpoint[] {
    const byUrl = new Map<string, Endpoint>();
    for (const endpoint of this.#given) byUrl.set(endpoint.url, endpoint);
    for (const { endpoint } of this.#learned.values()) byUrl.set(endpoint.url, endpoint);
    const all = ordered([...byUrl.values()]);
    return [...all.filter(({ url }) => url !== left?.url), ...all.filter(({ url }) => url === left?.url)];
  }

  /** True if there are discovered endpoints, which must be verified with the {@link MarkerLease}. */
  get hasLearned(): boolean {
    return this.#learned.size > 0;
  }

  isGiven({ url }: Endpoint): boolean {
    return this.#given.some((each) => each.url === url);
  }

  /**
   * Throws if the server at `endpoint` is not the expected member, or belongs to an unexpected cluster. A cluster that
   * was recreated at the same endpoints has a new ID. A new cluster ID is accepted only if all other endpoints have
   * failed (`isLastCandidate`), because it could also mean that a single member has moved to another cluster.
   */
  check({ endpoint, clusterId, memberId }: Identity, isLastCandidate: boolean): void {
    const isSameCluster = this.#clusterId === 0n || clusterId === this.#clusterId;
    if (this.isGiven(endpoint)) {
      if (isSameCluster || (isLastCandidate && this.#own.has(endpoint.url))) return;
      throw new Error(`belongs to cluster ${hex(clusterId)}, not to ${hex(this.#clusterId)} as the members before it`);
    }
    if (this.#learned.get(endpoint.url)?.memberId !== memberId || !isSameCluster) {
      throw new Error("a different server responds at this address, which a member advertises");
    }
  }

  /** Records that the member at `endpoint` has become the current member, which receives the client's calls. */
  found({ endpoint, clusterId }: Identity): void {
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
 * The TTL of the marker lease. After a missed renewal, a partitioned client has about a minute to reach its store
 * again.
 */
const TTL_SECONDS = 120;
const RENEWAL_MS = 55_000;
/**
 * The marker lease is replaced with a new lease after this time. Restoring a backup revives the leases in the backup,
 * so if the marker lease never changed, the client would mistake a restored store for its own.
 */
const AGE_MS = 600_000;

/**
 * A lease with a random ID by which the client recognizes its store at a discovered endpoint. Cluster and member IDs do
 * not suffice: they derive from URLs and the cluster token, so two stores started with the same flags have the same
 * IDs. A discovered member must know the lease before it receives any call.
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

  /** Grants the marker lease through `member`, or renews it if that is due. Rejects with RpcError. */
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
    // If the previous marker lease is gone, remember the new ID before the grant, whose response may be lost with the
    // connection. Otherwise the previous lease remains the marker until the grant succeeds.
    if (!isThere) this.#lease = lease;
    await credentials.ask(member, leaseGrant, { ID: lease, TTL: TTL_SECONDS });
    this.#lease = lease;
    this.#grantedMs = this.#clock.monotonicMs();
  }

  /** Rejects unless `member` knows the marker lease. The check may require a login. */
  async mustBeKnownTo(member: Member): Promise<void> {
    const isKnown = await this.#isKnownTo(member).catch((cause: Error) => {
      // Wrap the error: a login failure in an unrelated store must not fail the waiting calls.
      throw new Error(`${UNPROVEN}: ${cause.message}`, { cause });
    });
    if (!isKnown) throw new Error(UNPROVEN);
  }

  async #isKnownTo(member: Member): Promise<boolean> {
    if (this.#lease === 0n) return false;
    return (await this.#credentials.ask(member, leaseTimeToLive, { ID: this.#lease })).TTL > 0;
  }
}

const UNPROVEN =
  "this address was discovered, and the server there could not be verified to belong to the same cluster";

/** Returns a positive ID, like the lease IDs that members choose. */
function randomId(random: Random): bigint {
  return (BigInt(random.below(2 ** 31)) << 32n) | BigInt(random.below(2 ** 32)) | 1n;
}
