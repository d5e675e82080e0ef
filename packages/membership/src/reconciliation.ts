/**
 * Decides who the members of a cluster are, from what etcd has recorded. etcd keeps its membership in several places,
 * and its bugs make them differ:
 *
 * | record | is wrong |
 * | --- | --- |
 * | tables `members`, `members_removed` | 3.5.1 to 3.5.19 store no promotion, new URL or name. A restore by 3.4's tools leaves the old cluster's rows. In 3.4 the tables are ahead of the applied index |
 * | stored Raft configuration | absent in 3.4; the old cluster's after a restore, until the next change |
 * | v2 store of a snapshot | from 3.6 it is a copy of the tables. Updating a learner's URL marks it as a voter |
 * | Raft configuration of a snapshot, and the changes after it | never up to 3.6: Raft elects and commits by it. 3.7 replaces it with the tables at each start |
 *
 * So the result is what etcd itself ran with. Who votes comes from Raft. Who is listed, with which name and URLs, comes
 * from the v2 store up to 3.5, and from the tables since 3.6. If the two name different members, or if 3.7 would change
 * who votes at its next start, the other members may have taken either view, and no answer is certain.
 *
 * The import of a data directory and the installation of a leader's snapshot call this.
 */
import type { MembershipChange } from "./change.ts";
import { isBefore } from "./cluster-version.ts";
import { ascending, idText } from "./member-id.ts";
import { encodeMember, type Member, type MemberList } from "./member-json.ts";
import { Membership } from "./membership.ts";

/** The voters and learners of a Raft configuration, in any order. */
export interface Roles {
  readonly voters: readonly bigint[];
  readonly learners: readonly bigint[];
}

/** An entry of the Raft log that concerns the membership. */
export type MembershipEvent =
  | MembershipChange
  | { readonly kind: "publish"; readonly id: bigint; readonly name: string; readonly clientUrls: readonly string[] };

export interface MembershipRecords {
  readonly tables: MemberList;
  /** The cluster version in the tables. */
  readonly clusterVersion: string | null;
  /** The Raft configuration in the table `meta`; null if there is none. */
  readonly stored: Roles | null;
  /** The Raft configuration of the snapshot; empty at index 0. */
  readonly snapshot: Roles;
  /** The v2 store of the snapshot; empty at index 0, and null if it is missing. */
  readonly v2Store: MemberList | null;
  /** The events after the snapshot, up to the database's applied index. */
  readonly applied: readonly MembershipEvent[];
  /** The events after the applied index. */
  readonly pending: readonly MembershipEvent[];
}

/** The records contradict each other, and which of them is right is not certain. */
export class MembershipConflict extends Error {
  readonly kind = "MembershipConflict";
  /** The members whose removal ends the conflict. Empty if no removal does. */
  readonly surplusIds: readonly bigint[];

  constructor(message: string, surplusIds: readonly bigint[] = []) {
    super(message);
    this.surplusIds = surplusIds;
  }
}

/** True if etcd takes its members from the v2 store at this cluster version, and not from the tables. */
export function usesV2Store(clusterVersion: string | null): boolean {
  return isBefore(clusterVersion, "3.6.0");
}

/** Returns the members of a stopped etcd member at its applied index. Throws {@link MembershipConflict}. */
export function membersOfDirectory(records: MembershipRecords): MemberList {
  const { tables, clusterVersion, stored, snapshot, v2Store, applied, pending } = records;
  const isOld = usesV2Store(clusterVersion);
  if (isOld && v2Store === null) {
    throw new MembershipConflict("the .snap file, in which etcd before 3.6 keeps its member list, is missing");
  }
  const replay = new Replay(snapshot, v2Store, tables, isOld);
  const hasChanged = applied.map((event) => replay.apply(event)).includes(true);
  const replayed = replay.list;
  const roles = rolesOf(replayed.members);
  const list = withRoles(isOld ? replayed : tables, roles);
  if (isOld) requireListed(records, list);
  for (const event of pending) replay.apply(event);
  // etcd stores the configuration with every change that it applies or replays, not atomically with the applied index.
  const wasRewritten = hasChanged && !isBefore(clusterVersion, "3.5.0");
  if (wasRewritten && stored !== null && !replay.history.has(rolesText(stored))) {
    throw new MembershipConflict(`the database has stored ${rolesText(stored)}, but the WAL gives ${rolesText(roles)}`);
  }
  if (isBefore(clusterVersion, "3.7.0")) requireKnownRoles(records, replay.updatedLearners);
  const listed = rolesText(rolesOf(tables.members));
  if (!isBefore(clusterVersion, "3.7.0") && listed !== rolesText(roles)) {
    throw new MembershipConflict(`the member list has ${listed}, but Raft has ${rolesText(roles)}`);
  }
  return list;
}

/**
 * Returns the members of a snapshot that a leader has sent. `snapshot` must not include a witness. Throws
 * {@link MembershipConflict}.
 */
export function membersOfSnapshot(
  records: Pick<MembershipRecords, "clusterVersion" | "snapshot" | "tables" | "v2Store">,
): MemberList {
  const { tables, clusterVersion, snapshot, v2Store } = records;
  return withRoles(usesV2Store(clusterVersion) ? (v2Store ?? tables) : tables, snapshot);
}

/** Repeats etcd's decisions on the changes after a snapshot. The log also holds the changes that etcd has rejected. */
class Replay {
  /** Every Raft configuration so far, as {@link rolesText}. */
  readonly history = new Set<string>();
  /** The present members whose URLs were updated while they were learners. */
  readonly updatedLearners: Set<bigint>;
  readonly #membership: Membership;
  readonly #tableIds: ReadonlySet<bigint>;
  readonly #isOld: boolean;

  constructor(snapshot: Roles, v2Store: MemberList | null, tables: MemberList, isOld: boolean) {
    const members = idsOf(snapshot).map((id) => ({
      ...(v2Store?.members.find((each) => each.id === id) ?? { id, peerUrls: [], name: "", clientUrls: [] }),
      isLearner: snapshot.learners.includes(id),
    }));
    const removedIds = (v2Store?.removedIds ?? []).filter((id) => !members.some((each) => each.id === id));
    this.#membership = Membership.inMemory({ members, removedIds });
    this.#tableIds = new Set([...tables.members.map(({ id }) => id), ...tables.removedIds]);
    this.#isOld = isOld;
    this.updatedLearners = new Set(
      rolesOf(v2Store?.members ?? []).voters.filter((id) => snapshot.learners.includes(id)),
    );
    this.history.add(rolesText(snapshot));
  }

  get list(): MemberList {
    return this.#membership.list();
  }

  /** Returns true if the event is a change that etcd has accepted. */
  apply(event: MembershipEvent): boolean {
    const membership = this.#membership;
    if (event.kind === "publish") {
      membership.setAttributes(event.id, event.name, event.clientUrls);
      return false;
    }
    // etcd's --max-learners is recorded nowhere, but every version gives an added member a row.
    const hasRow = event.kind === "add" && this.#tableIds.has(event.member.id);
    if (event.kind === "add" && !hasRow && !this.#isOld) return false;
    if (membership.validate(event, hasRow ? Number.POSITIVE_INFINITY : 1) !== null) return false;
    membership.apply(event);
    if (event.kind === "updatePeerUrls" && membership.member(event.id)!.isLearner) this.updatedLearners.add(event.id);
    if (event.kind === "remove") this.updatedLearners.delete(event.id);
    this.history.add(rolesText(rolesOf(membership.members())));
    return true;
  }
}

/**
 * After a learner's URLs are updated, 3.4 and the early releases of 3.5 and 3.6 list it as a voter, and therefore reject its
 * promotion, which Quorate would apply. The release is recorded nowhere. Throws unless the database shows, for each such
 * member, that it was promoted or is still listed as a learner.
 */
function requireKnownRoles({ tables, clusterVersion, stored }: MembershipRecords, updated: ReadonlySet<bigint>): void {
  const learners = usesV2Store(clusterVersion) ? [] : rolesOf(tables.members).learners;
  const ids = [...updated].filter((id) => !learners.includes(id) && !stored?.voters.includes(id));
  if (ids.length === 0) return;
  throw new MembershipConflict(
    `etcd may list the learners ${idsText(ids)} as voters since their URLs were updated`,
    ids,
  );
}

/** Throws unless the v2 store and Raft agree on the members of the snapshot that are still there. */
function requireListed({ v2Store, snapshot, applied }: MembershipRecords, { members }: MemberList): void {
  const isGone = (id: bigint): boolean => applied.some((event) => event.kind === "remove" && event.id === id);
  const added = members.filter(({ id }) => !idsOf(snapshot).includes(id));
  const listed = [...v2Store!.members.filter(({ id }) => !isGone(id) && !added.some((it) => it.id === id)), ...added];
  withRoles({ members: listed, removedIds: [] }, rolesOf(members));
}

/** Returns the list with Raft's roles. Throws unless both name the same members. */
function withRoles(list: MemberList, roles: Roles): MemberList {
  const ids = idsOf(roles);
  const listedIds = list.members.map(({ id }) => id);
  if (idsText(listedIds) !== idsText(ids)) {
    const surplusIds = ids.every((id) => listedIds.includes(id)) ? listedIds.filter((id) => !ids.includes(id)) : [];
    throw new MembershipConflict(
      `the member list has ${idsText(listedIds)}, but Raft has ${rolesText(roles)}`,
      surplusIds,
    );
  }
  const removedId = list.removedIds.find((id) => ids.includes(id));
  if (removedId !== undefined) throw new MembershipConflict(`member ${idText(removedId)} is also listed as removed`);
  const members = list.members.map((each) => ({ ...each, isLearner: roles.learners.includes(each.id) }));
  return { members, removedIds: list.removedIds };
}

function idsOf({ voters, learners }: Roles): bigint[] {
  return [...voters, ...learners];
}

/** Returns the IDs of the voters and of the learners, in ascending order. */
export function rolesOf(members: readonly Member[]): Roles {
  const ids = (isLearner: boolean): bigint[] =>
    members.flatMap((each) => (each.isLearner === isLearner ? each.id : [])).sort(ascending);
  return { voters: ids(false), learners: ids(true) };
}

/** Formats a configuration. Equal configurations give equal texts. */
export function rolesText({ voters, learners }: Roles): string {
  return `voters ${idsText(voters)} and learners ${idsText(learners)}`;
}

function idsText(ids: readonly bigint[]): string {
  return `[${[...ids].sort(ascending).map(idText).join(", ")}]`;
}

/** A row to write; a null value deletes it. */
export interface MembershipRow {
  readonly table: "members" | "members_removed";
  readonly key: Uint8Array;
  readonly value: Uint8Array | null;
}

/** Returns the rows that turn the tables `from` into `to`; none if they are equal. */
export function correctingRows(from: MemberList, to: MemberList): MembershipRow[] {
  const changes = (
    table: MembershipRow["table"],
    rowsOf: (list: MemberList) => [bigint, string][],
  ): MembershipRow[] => {
    const [before, after] = [new Map(rowsOf(from)), new Map(rowsOf(to))];
    return [...new Set([...before.keys(), ...after.keys()])]
      .filter((id) => before.get(id) !== after.get(id))
      .map((id) => ({
        table,
        key: Buffer.from(idText(id)),
        value: after.has(id) ? Buffer.from(after.get(id)!) : null,
      }));
  };
  return [
    ...changes("members", ({ members }) => members.map((each) => [each.id, encodeMember(each)])),
    ...changes("members_removed", ({ removedIds }) => removedIds.map((id) => [id, "removed"])),
  ];
}
