/**
 * The addresses at which members may be found, and who has to answer there. Some were given to the client; the others were learned
 * from the cluster. An address that was learned may mean something else here than where the member runs, so whoever answers there
 * gets no calls unless it is that member, by its ids, and knows the {@link MarkerLease} of this client.
 */
import type { Clock, Random } from "@quorate/platform";
import type { ClientPlatform } from "./client-platform.ts";
import type { Credentials } from "./credentials.ts";
import { type Endpoint, isOfThisMachine } from "./endpoints.ts";
import type { Member } from "./member-connection.ts";
import { leaseGrant, leaseKeepAlive, leaseTimeToLive } from "./rpc-methods.ts";

/** The member that has answered at an address. Its ids are 0n for etcd before 3.5. */
export interface Identity {
  readonly endpoint: Endpoint;
  readonly clusterId: bigint;
  readonly memberId: bigint;
}

/** An address that nobody gave, and the member that advertises it. */
export interface Learned {
  readonly endpoint: Endpoint;
  readonly memberId: bigint;
}

export class EndpointDirectory {
  readonly #given: readonly Endpoint[];
  /** By their URLs. */
  #learned: ReadonlyMap<string, Learned> = new Map();
  /** The given addresses at which a member of this cluster was found, or which one advertises. */
  readonly #own: Set<string> = new Set();
  #clusterId = 0n;

  constructor(given: readonly Endpoint[], random: Random) {
    // Clients that were given the same list should not all choose the same member, nor the same one after that.
    this.#given = shuffled(given, random);
  }

  /** All addresses, in the order in which they should be tried: `left`, which could not serve, comes last. */
  candidates(left: Endpoint | null, ordered: (all: Endpoint[]) => Endpoint[] = (all) => all): Endpoint[] {
    const byUrl = new Map<string, Endpoint>();
    for (const endpoint of this.#given) byUrl.set(endpoint.url, endpoint);
    for (const { endpoint } of this.#learned.values()) byUrl.set(endpoint.url, endpoint);
    const all = ordered([...byUrl.values()]);
    return [...all.filter(({ url }) => url !== left?.url), ...all.filter(({ url }) => url === left?.url)];
  }

  /** There are members that only the {@link MarkerLease} proves. */
  get hasLearned(): boolean {
    return this.#learned.size > 0;
  }

  isGiven({ url }: Endpoint): boolean {
    return this.#given.some((each) => each.url === url);
  }

  /**
   * Throws if somebody else answers than should. A cluster that was made anew at the addresses of the old one has another id. It is
   * accepted if nobody else is left to ask (`isLastCandidate`), since one member that was given to another cluster looks the same.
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

  /** Calls go to this member from now on. */
  found({ endpoint, clusterId }: Identity): void {
    if (clusterId !== this.#clusterId) {
      this.#own.clear();
      this.#clusterId = clusterId;
    }
    if (!this.isGiven(endpoint)) return;
    // A given address is trusted, even if it leads to another store than before. What that one had told does not hold for this one.
    this.#learned = new Map();
    this.#own.add(endpoint.url);
  }

  /** The cluster has these members, by their ids, says `source`. Returns the addresses that may be of use beside those given. */
  filterAdvertised(members: ReadonlyMap<bigint, readonly Endpoint[]>, source: Identity): Learned[] {
    const isSourceGiven = this.isGiven(source.endpoint);
    const all = [...members].flatMap(([memberId, endpoints]) => endpoints.map((endpoint) => ({ endpoint, memberId })));
    return all.filter(({ endpoint, memberId }) => {
      if (this.isGiven(endpoint)) {
        this.#own.add(endpoint.url);
        return false;
      }
      // The member's own name for the address that led to it.
      if (isSourceGiven && memberId === source.memberId) return false;
      // The teller means its machine, not the one on which this client runs.
      return !isOfThisMachine(endpoint) || isOfThisMachine(source.endpoint);
    });
  }

  /** Takes these in place of all that were learned before. */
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

/** After a renewal was due, a client that is cut off has another minute to find its store. */
const TTL_SECONDS = 120;
const RENEWAL_MS = 55_000;
/**
 * After this time another lease takes its place. A store that was made from a backup has the leases that were in it, and they live anew
 * when it starts, so it would know a mark that never changes.
 */
const AGE_MS = 600_000;

/**
 * How a client knows its store again at an address that nobody gave to it. Ids do not tell: they are made of URLs and a token, so two
 * stores that were started with the same flags have the same ones. The client therefore leaves a mark as long as it is connected, a
 * lease with a random id, and another member has to know that lease before it gets a call.
 */
export class MarkerLease {
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #credentials: Credentials;
  /** 0n: none was granted yet. */
  #lease = 0n;
  #grantedMs = 0;
  #renewedMs = Number.NEGATIVE_INFINITY;

  constructor({ clock, random }: ClientPlatform, credentials: Credentials) {
    this.#clock = clock;
    this.#random = random;
    this.#credentials = credentials;
  }

  /** Leaves the mark in the store of `member`, or renews it if that is due. Rejects with RpcError. */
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
    // Set before the answer: the connection may be lost while that is on its way. The mark before it, if there is one, still holds then.
    if (!isThere) this.#lease = lease;
    await credentials.ask(member, leaseGrant, { ID: lease, TTL: TTL_SECONDS });
    this.#lease = lease;
    this.#grantedMs = this.#clock.monotonicMs();
  }

  /** Rejects unless `member` belongs to the store that has the mark. It may have to log in for that, as for any question. */
  async mustBeKnownTo(member: Member): Promise<void> {
    const isKnown = await this.#isKnownTo(member).catch((cause: Error) => {
      // As its own error, this one could say that the user was refused. Another store may do that, which does not concern the calls.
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

/** Positive, as the ids that members choose. */
function randomId(random: Random): bigint {
  return (BigInt(random.below(2 ** 31)) << 32n) | BigInt(random.below(2 ** 32)) | 1n;
}
