/**
 * Answers other members about changes of address, on the peer port of a member with --address or --join. It answers before its member has
 * started, because all members may move at once. lifecycle/src/address/move.ts decides what the answers mean.
 *
 *   GET /members/identity   who is at this URL?
 *   GET /members/move       does the caller, which claims the URL in X-PeerURLs, still run at another URL?
 *
 * It also fences duplicates: Raft's requests from a URL that the member list does not have are rejected until the listed URL has been
 * checked, and for as long as the same member answers there.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import { type Claim, type Occupant, type Sighting, sightingOf } from "@quorate/lifecycle/address/move";
import { headerOf, idOf } from "@quorate/lifecycle/identity/compatibility";
import { encodeMember, idText, type Member } from "@quorate/membership";
import type { Clock, Log } from "@quorate/world";
import { isListening } from "../bootstrap/survivors.ts";
import { urlsOf } from "../peers/dialer.ts";
import { IDENTITY_PATH, MOVE_PATH, type PeerClient } from "../peers/peer-client.ts";

/** The member for which a witness speaks, as it is at the moment. */
export interface Standpoint extends Claim {
  readonly isStarted: boolean;
  readonly appliedIndex: number;
  readonly members: readonly Member[];
}

export interface WitnessOptions {
  readonly own: () => Standpoint;
  readonly client: PeerClient;
  readonly clock: Clock;
  readonly log: Log;
  /** The time limit of each round trip, and how long a check of a claim is used. */
  readonly electionTimeoutMs: number;
}

interface CheckedClaim extends Claim {
  /** "unknown" until a check has found out. */
  verdict: "unknown" | "alone" | "duplicate";
  /** Monotonic; infinite during a check. */
  checkedMs: number;
}

/** More than a cluster has members. The oldest claim is forgotten first. */
const CLAIMS_MAX = 32;

export class Witness {
  readonly #options: WitnessOptions;
  readonly #claims: CheckedClaim[] = [];

  constructor(options: WitnessOptions) {
    this.#options = options;
  }

  /** Returns false if the request is for another handler, and has no answer yet. */
  answer(request: IncomingMessage, response: ServerResponse): boolean {
    const { url = "" } = request;
    const isRaft = url.startsWith("/raft");
    if (!isRaft && url !== IDENTITY_PATH && url !== MOVE_PATH) return false;
    const own = this.#options.own();
    const claim = claimIn(request, own.clusterId);
    if (isRaft && (claim === null || !own.isStarted || !this.#isFenced(claim, own))) return false;
    request.on("error", () => {}).resume();
    response.on("error", () => {});
    const respond = (body: object): void =>
      void response.writeHead(200, { "content-type": "application/json" }).end(JSON.stringify(body));
    if (isRaft) response.writeHead(503).end("the member list has another peer URL for this member\n");
    else if (url === IDENTITY_PATH) {
      const { clusterId, memberId, peerUrl, isStarted } = own;
      respond({ clusterId: idText(clusterId), memberId: idText(memberId), peerUrl, isStarted });
    } else if (claim === null || urlsOf([claim.peerUrl]) === null) response.writeHead(400).end();
    else {
      const list = { appliedIndex: own.appliedIndex, members: own.members.map(encodeMember) };
      void this.#testify(claim, own).then((sighting) => respond({ sighting, ...list }));
    }
    return true;
  }

  /** `listedId`: the member that is expected there. An earlier release can only be asked whether it is that one. */
  async occupantOf(url: string, listedId: bigint | null): Promise<Occupant> {
    const { client, electionTimeoutMs: limitMs, own } = this.#options;
    const answer = await client.identity([url], limitMs);
    if (answer.kind === "member") return answer;
    if (answer.kind === "unreachable") {
      const isSilent = answer.message.endsWith("timed out") && (await isListening(url, client.timers));
      return { kind: isSilent ? "unidentified" : "nobody" };
    }
    const list = await client.members([url], limitMs);
    if (list.kind !== "answered") return { kind: "unidentified" };
    const known = list.clusterId === own().clusterId ? list.members : [];
    for (const id of new Set([listedId ?? 0n, ...known.map((each) => each.id)])) {
      if ((await client.report({ id, peerUrls: [url] }, list.clusterId, limitMs)).kind === "reported")
        return { kind: "member", clusterId: list.clusterId, memberId: id, peerUrl: null, isStarted: true };
    }
    return { kind: "unidentified" };
  }

  async #testify(claim: Claim, own: Standpoint): Promise<Sighting> {
    if (!isUnlisted(claim, own)) return { kind: "absent" };
    const [sighting, occupant] = await Promise.all([
      this.#check(this.#remember(claim), own),
      this.occupantOf(claim.peerUrl, claim.memberId),
    ]);
    const isReached = occupant.kind === "member" && occupant.memberId === claim.memberId;
    return sighting.kind === "absent" && !isReached ? { kind: "unreachable" } : sighting;
  }

  #isFenced(claim: Claim, own: Standpoint): boolean {
    if (!isUnlisted(claim, own) || urlsOf([claim.peerUrl]) === null) return false;
    const { clock, electionTimeoutMs } = this.#options;
    const known = this.#remember(claim);
    if (clock.monotonicMs() - known.checkedMs > electionTimeoutMs) void this.#check(known, own);
    return known.verdict !== "alone";
  }

  #remember(claim: Claim): CheckedClaim {
    const known = this.#claims.find(
      ({ memberId, peerUrl }) => memberId === claim.memberId && peerUrl === claim.peerUrl,
    );
    if (known !== undefined) return known;
    const added: CheckedClaim = { ...claim, verdict: "unknown", checkedMs: Number.NEGATIVE_INFINITY };
    if (this.#claims.push(added) > CLAIMS_MAX) this.#claims.shift();
    return added;
  }

  /** Looks at the listed URLs, and at those of other claims, so that two copies of a stopped member do not both move in. */
  async #check(claim: CheckedClaim, { members }: Standpoint): Promise<Sighting> {
    const { clock, log } = this.#options;
    claim.checkedMs = Number.POSITIVE_INFINITY;
    const listed = members.find(({ id }) => id === claim.memberId)?.peerUrls ?? [];
    const claimed = this.#claims.filter(
      (each) => each !== claim && each.memberId === claim.memberId && each.verdict !== "duplicate",
    );
    const urls = new Set([...listed, ...claimed.map(({ peerUrl }) => peerUrl)]);
    const found = new Map(
      await Promise.all([...urls].map(async (url) => [url, await this.occupantOf(url, claim.memberId)] as const)),
    );
    const sighting = sightingOf(claim, found);
    // An earlier release does not tell its URL, so it may be the claimant itself behind a proxy.
    const occupant = sighting.kind === "runs" ? found.get(sighting.url) : undefined;
    const isDuplicate = occupant?.kind === "member" && occupant.peerUrl !== null;
    if (isDuplicate && claim.verdict !== "duplicate") {
      const fields = {
        "member-id": idText(claim.memberId),
        "rejected-peer-url": claim.peerUrl,
        "peer-url": occupant.peerUrl,
      };
      log.warn("rejected a second process with the id of a member that runs", fields);
    }
    // A member that is too busy to answer has not gone.
    if (sighting.kind !== "unidentified") claim.verdict = isDuplicate ? "duplicate" : "alone";
    claim.checkedMs = clock.monotonicMs();
    return sighting;
  }
}

function isUnlisted({ memberId, peerUrl }: Claim, { members }: Standpoint): boolean {
  return members.some(({ id, peerUrls }) => id === memberId && !peerUrls.includes(peerUrl));
}

/** Null unless the caller names itself as a member of this cluster. */
function claimIn({ headers }: IncomingMessage, clusterId: bigint): Claim | null {
  const memberId = idOf(headerOf(headers, "x-server-from"));
  const [peerUrl = ""] = headerOf(headers, "x-peerurls").split(",");
  const isOfCluster = idOf(headerOf(headers, "x-etcd-cluster-id")) === clusterId;
  return memberId === null || peerUrl === "" || !isOfCluster ? null : { clusterId, memberId, peerUrl };
}
