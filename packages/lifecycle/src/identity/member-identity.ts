/**
 * Holds the identity of a running member. Cluster ID and member ID are not enough, because a cloned machine or a
 * restored cluster can have the same IDs. So a member also has:
 * - a history (history.ts): the line of Raft logs that it belongs to, which changes with each bootstrap and recovery;
 * - an incarnation (identity-header.ts): its address, with a counter that grows at each address change;
 * - a random process ID.
 *
 * The first two are stored in the file `member/identity`, together with the incarnations of other members that have
 * moved. The file's format is:
 *
 *   CRC-32C as 8 hexadecimal digits │ space │ IdentityRecord as JSON
 *
 * If the file is missing or corrupt, the member is treated like an
 * etcd member until it has obtained its history from the leader.
 */
import { crc32c } from "@quorate/crc32c";
import type { ForceNewClusterPlan, MemberResources, Platform } from "@quorate/member";
import { idText } from "@quorate/membership";
import { assert, type Disk, throwIfBroken, writeFileDurably } from "@quorate/platform";
import { MARKER_FILES, markerPath, readMarker, writeMarker } from "../directory/markers.ts";
import { authVersionOf } from "../disaster-recovery/auth-differences.ts";
import { bootstrapHistory, type ForcedHistory, type History } from "./history.ts";
import { type Claim, encodeClaim, type Incarnation } from "./identity-header.ts";

/**
 * The progress of an address change. "claimed": too few voters have recorded the new address. "recorded": enough voters
 * have, but the member list still has the old peer URL. "listed": the member list has the new peer URL.
 */
export type MoveStage = "claimed" | "recorded" | "listed";

export interface Founder {
  readonly peerUrl: string;
  /** The Unix time (ms) at which this member noticed that the cluster had removed it. */
  readonly leftAtMs?: number | undefined;
}

/** The contents of the file `member/identity`. IDs are hexadecimal. */
export interface IdentityRecord {
  readonly clusterId: string;
  readonly memberId: string;
  readonly history: History | null;
  /**
   * The random part of the history's name (nonce-agreement.ts); absent until the member knows it. A start with
   * --force-new-cluster continues the log, and so keeps it.
   */
  readonly nonce?: string | undefined;
  /** The member that began the cluster alone, unless that is this one (founder-watch.ts). */
  readonly founder?: Founder | undefined;
  /**
   * The pending new value of `history` during a --force-new-cluster start. It is kept apart because the start might be
   * interrupted before it changes the WAL. It replaces `history` once the member is ready and the start is known to
   * have taken effect.
   */
  readonly forced: History | null;
  /**
   * This member's address, and a counter of its address changes. Null unless the member can change its address. A
   * member can do so only if it uses the built-in CA and has served clients.
   */
  readonly incarnation: (Incarnation & { readonly stage: MoveStage }) | null;
  /** The new address and the address change counter of each other member that has moved, by member ID. */
  readonly others: Readonly<Record<string, Incarnation>>;
  /**
   * The history IDs (history.ts) of clusters that are known to be mere copies of this cluster, such as test restores,
   * oldest first. A cluster recovered from the data of member A counts as a copy if it contacts this member while A is
   * still running in this cluster. This member never stops in favor of a copy.
   */
  readonly copies?: readonly string[];
}

export type IdentityDeps = Pick<Platform, "clock" | "disk" | "log" | "random">;
type Ids = Pick<ForceNewClusterPlan, "clusterId" | "memberId">;

export class MemberIdentity {
  readonly process: bigint;
  /** The first peer URL that the member advertises; "" for an observer. */
  readonly peerUrl: string;
  readonly #canMove: boolean;
  readonly #dataDirectory: string;
  readonly #deps: IdentityDeps;
  #record: IdentityRecord;
  #header = "";

  /**
   * Call when the member's files are open. If the member has just bootstrapped a cluster, this also creates the record
   * of how the cluster began (history.ts). `canMove` is true if the member updates its peer URL automatically.
   */
  constructor(
    parts: Pick<MemberResources, "hasBootstrapped" | "id"> & {
      readonly state: Pick<MemberResources["state"], "membership">;
    },
    peerUrl: string,
    dataDirectory: string,
    deps: IdentityDeps,
    canMove = true,
  ) {
    const { clusterId } = parts.state.membership;
    this.process = randomId(deps);
    this.peerUrl = peerUrl;
    this.#canMove = canMove;
    this.#dataDirectory = dataDirectory;
    this.#deps = deps;
    this.#record = readIdentity(dataDirectory, { clusterId, memberId: parts.id }, deps);
    // Set the history only in memory here. The identity file is written when the member is ready.
    if (parts.hasBootstrapped)
      this.#record = newIdentity({ clusterId, memberId: parts.id }, bootstrapHistory(clusterId));
  }

  get record(): IdentityRecord {
    return this.#record;
  }

  /**
   * The member's history ID, which identifies its cluster's line of Raft logs and changes with each restore or other
   * recovery; 0 if it is unknown.
   */
  get historyId(): bigint {
    return BigInt(`0x${this.#record.history?.id ?? 0}`);
  }

  /** The nonce of the member's history; 0 if it is unknown. */
  get historyNonce(): bigint {
    return BigInt(`0x${this.#record.nonce ?? 0}`);
  }

  get claim(): Claim {
    const { history, incarnation, nonce } = this.#record;
    // Peers reject a member as a stale copy if it sends a new URL without a higher address change counter. A member
    // configured with etcd's flags never increments that counter. So if such a member has moved in the past (the
    // counter is above 0), it keeps sending the URL that was recorded with the counter, even if its URL has changed.
    const peerUrl =
      !this.#canMove && incarnation !== null && incarnation.number > 0 ? incarnation.peerUrl : this.peerUrl;
    const number = incarnation?.number ?? 0;
    return { process: idText(this.process), number, historyId: history?.id ?? "", peerUrl, ...(nonce && { nonce }) };
  }

  /** The value of the x-quorate-identity header (IDENTITY_HEADER) that this member sends. */
  get header(): string {
    this.#header ||= encodeClaim(this.claim);
    return this.#header;
  }

  /**
   * Updates the identity record, and returns true if the change is durable. If writing the file fails, logs a warning,
   * and the change lasts only until the process exits.
   */
  update(change: Partial<Omit<IdentityRecord, "clusterId" | "memberId">>): boolean {
    const before = this.#record.incarnation?.number ?? 0;
    this.#record = { ...this.#record, ...change };
    assert((this.#record.incarnation?.number ?? 0) >= before, "an incarnation's number never falls");
    this.#header = "";
    return writeMarker(this.#dataDirectory, "identity", encodeIdentity(this.#record), this.#deps);
  }
}

/**
 * Records in `member/identity` that --force-new-cluster is splitting this member off from its cluster, under a new
 * history ID (history.ts). Call before that flag changes the WAL. `peerUrls` are the member's advertised URLs. Throws
 * if the record is not durable.
 */
export function recordForcedStart(
  forcing: ForceNewClusterPlan,
  peerUrls: readonly string[],
  dataDirectory: string,
  deps: IdentityDeps,
): void {
  const { own, others, lastEntry: upTo, uncommittedCount } = forcing;
  const record = readIdentity(dataDirectory, forcing, deps);
  // This --force-new-cluster start is already recorded. The previous attempt crashed after it had written the member
  // removals to the WAL, and before it served a client.
  if (others.length === 0 && record.forced !== null) return;
  // Check whether this member advertises the address that the member list has for it. If not, --force-new-cluster is
  // running on a copy of the data, such as for a test. A copy does not replace the original cluster, and must not
  // contact that cluster's members.
  const isInPlace = own?.peerUrls.some((url) => peerUrls.includes(url)) === true;
  // If --force-new-cluster is repeated and removes no member, keep the record of its first use. A new record would make
  // the cluster look as if no client had written to it, and would forget the members that the first use removed.
  if (isInPlace && others.length === 0 && record.history?.fork !== undefined) return;
  const forced: History = {
    id: idText(randomId(deps)),
    by: "force",
    atMs: Math.max(deps.clock.wallMs(), (record.history?.atMs ?? 0) + 1),
    formerUrls: isInPlace ? others.flatMap((each) => each.peerUrls.slice(0, 1)) : [],
    fork: {
      formerId: record.history?.id ?? "",
      removedIds: others.map(({ id }) => idText(id)),
      removedUrls: others.map((each) => each.peerUrls[0] ?? ""),
      upTo,
      uncommittedCount,
      authVersion: authVersionOf(forcing.state.auth),
    },
  };
  // Fail the start if the record of this --force-new-cluster cannot be stored. Without the record, this member would
  // neither fence the removed members nor report the writes that only they hold.
  if (!writeMarker(dataDirectory, "identity", encodeIdentity({ ...record, forced }), deps)) {
    const path = markerPath(dataDirectory, "identity");
    throw new Error(`--force-new-cluster has changed nothing, because it cannot write ${path}`);
  }
  if (isInPlace || others.length === 0) return;
  deps.log.warn(
    "this member does not advertise its listed peer URL, so the forced cluster counts as a copy: it may never learn that the " +
      "removed members still take writes. Unless it is only for a test, make sure that they stay stopped",
    { "removed-peer-urls": forced.fork!.removedUrls },
  );
}

/**
 * Returns the point at which --force-new-cluster split this data directory off from its old cluster; undefined unless
 * the directory's current cluster was created by that flag.
 */
export function storedFork(dataDirectory: string, ids: Ids, deps: IdentityDeps): ForcedHistory | undefined {
  const { forced, history } = salvageIdentity(dataDirectory, ids, deps);
  const { fork, formerUrls, unusedAtRevision } = forced ?? history ?? {};
  return fork && { fork, formerUrls: formerUrls!, unusedAtRevision };
}

export function newIdentity({ clusterId, memberId }: Ids, history: History | null): IdentityRecord {
  const ids = { clusterId: idText(clusterId), memberId: idText(memberId) };
  return { ...ids, history, forced: null, incarnation: null, others: {} };
}

/** Durably writes the identity file into a member directory that is being built. Throws the system's error. */
export function writeFirstIdentity(memberDirectory: string, record: IdentityRecord, disk: Disk): void {
  writeFileDurably(disk, `${memberDirectory}/${MARKER_FILES.identity}`, encodeIdentity(record));
}

export function encodeIdentity(record: IdentityRecord): string {
  const json = JSON.stringify(record);
  return `${checksumOf(json)} ${json}\n`;
}

/** Parses the contents of `member/identity`; null if they are corrupt. */
export function decodeIdentity(text: string): IdentityRecord | null {
  const json = text.slice(9).trimEnd();
  if (text.slice(0, 9) !== `${checksumOf(json)} ` || !json.startsWith("{")) return null;
  return JSON.parse(json) as IdentityRecord;
}

/**
 * Throws the system's error if the file cannot be read. A member that started without it would talk to any history, and
 * replace the file.
 */
export function readIdentity(dataDirectory: string, ids: Ids, { disk, log }: IdentityDeps): IdentityRecord {
  const empty = newIdentity(ids, null);
  const text = readMarker(dataDirectory, "identity", disk);
  const record = text === null ? empty : decodeIdentity(text);
  if (record === null) {
    const path = markerPath(dataDirectory, "identity");
    log.warn("the member's identity file is corrupt, and will be replaced", { path });
  }
  return record?.clusterId === empty.clusterId && record.memberId === empty.memberId ? record : empty;
}

/** Like {@link readIdentity}, for a recovery command, which must get what it can from a failing disk. */
export function salvageIdentity(dataDirectory: string, ids: Ids, deps: IdentityDeps): IdentityRecord {
  try {
    return readIdentity(dataDirectory, ids, deps);
  } catch (error) {
    throwIfBroken(error);
    deps.log.warn("cannot read the member's identity file", { path: markerPath(dataDirectory, "identity"), error });
    return newIdentity(ids, null);
  }
}

function checksumOf(text: string): string {
  return crc32c(new TextEncoder().encode(text)).toString(16).padStart(8, "0");
}

/** Returns 64 random bits, never 0. */
export function randomId({ random }: Pick<IdentityDeps, "random">): bigint {
  return (BigInt(random.below(2 ** 32)) << 32n) | BigInt(random.below(2 ** 32)) | 1n;
}
