/**
 * Prepares etcd's Raft log entries for import: converts the entries of the retired v2 store, and checks that Quorate
 * can apply all entries. A member must exit when it meets an unknown entry, because its state would diverge from its
 * peers'. So a Raft log with such an entry is rejected before the member is created.
 *
 * Unknown entries come from the v2 API, up to etcd 3.5, and from future versions. No etcd version proposes
 * ConfChangeV2, which changes several members at once.
 */
import { RaftOp, RaftRequestView } from "@quorate/api";
import { InternalRaftRequest } from "@quorate/api/messages";
import { RefusedError } from "@quorate/lifecycle/disaster-recovery/refused-error";
import { decodeChange, MalformedMember, parseVersion } from "@quorate/membership";
import { MalformedMessage, Reader } from "@quorate/protobuf";
import { decodeConfChange, Entry, EntryType, MalformedMessage as MalformedRaft } from "@quorate/raft";

/**
 * Returns the index of the last entry up to `appliedIndex` whose type Quorate cannot apply, or 0 if there is none.
 * etcd's database has already applied such entries, but they must be dropped from the imported Raft log so that they
 * are never sent to other members.
 * @throws RefusedError for such an entry after `appliedIndex`.
 */
export function lastUnknownIndex(entries: readonly Entry[], appliedIndex: number): number {
  const view = new RaftRequestView();
  let last = 0;
  for (const entry of entries) {
    const problem = problemOf(entry, view);
    if (problem === null) continue;
    if (entry.index > appliedIndex) {
      throw new RefusedError(
        `entry ${entry.index} of the log is not known here (${problem}), and the database has applied entries up to ` +
          `${appliedIndex} only: start etcd on the directory once more, let it write a key, and stop it`,
      );
    }
    last = entry.index;
  }
  return last;
}

/** Returns why the entry cannot be applied, or null if it can. */
function problemOf({ type, data }: Entry, view: RaftRequestView): string | null {
  try {
    if (type === EntryType.ConfChange) {
      decodeChange(decodeConfChange(data));
      return null;
    }
    if (type !== EntryType.Normal) return "a change of several members at once";
    if (data.length === 0) return null;
    view.decode(data, 0, data.length);
    return view.op === RaftOp.None ? "a request of an unknown kind" : null;
  } catch (error) {
    const isMalformed =
      error instanceof MalformedMessage || error instanceof MalformedRaft || error instanceof MalformedMember;
    if (!isMalformed) throw error;
    return error.message;
  }
}

const ATTRIBUTES_PATH = /^\/0\/members\/([0-9a-f]{1,16})\/attributes$/;
const METHODS: readonly string[] = ["PUT", "QGET", "SYNC"];
const VERSION_PATH = "/0/version";

/**
 * Converts requests of the retired v2 store to their v3 form. etcd 3.4 and 3.5 still write two kinds of them to the
 * Raft log. etcd 3.6 converts the same two when it applies them; etcd 3.7 and Quorate support only the new form.
 *
 *   v2 request  {1 ID, 2 method, 3 path, 4 value, ...}
 *
 *   PUT /0/members/<hex>/attributes {"name":..,"clientURLs":[..]}  ─▶ cluster_member_attr_set
 *   PUT /0/version 3.4.0                                           ─▶ cluster_version_set
 *   QGET (a read through the Raft log), SYNC                       ─▶ a no-op
 *   anything else concerns keys of the unsupported v2 API: left unchanged, for {@link lastUnknownIndex} to find
 *
 * Returns the converted entry, or the same entry if it needs no conversion.
 */
export function withoutLegacy(entry: Entry): Entry {
  if (entry.type !== EntryType.Normal || entry.data.length === 0) return entry;
  const request = legacyRequestOf(entry.data);
  if (request === null) return entry;
  const data = converted(request, entry.index);
  return data === null ? entry : new Entry(entry.type, entry.term, entry.index, data);
}

interface LegacyRequest {
  readonly id: bigint;
  readonly method: string;
  readonly path: string;
  readonly value: string;
}

/** Decodes a v2 request. Returns null for a v3 request, which never has a string in field 2. */
function legacyRequestOf(data: Uint8Array): LegacyRequest | null {
  const reader = new Reader();
  reader.reset(data, 0, data.length);
  let id = 0n;
  const texts = ["", "", "", "", ""];
  try {
    while (reader.position < reader.end) {
      const tag = reader.tag();
      if (tag === 0x08) id = reader.uint64Big();
      else if (tag === 0x12 || tag === 0x1a || tag === 0x22) texts[tag >>> 3] = Buffer.from(reader.bytes()).toString();
      else reader.skip(tag);
    }
  } catch (error) {
    if (error instanceof MalformedMessage) return null;
    throw error;
  }
  const [, , method, path, value] = texts as [string, string, string, string, string];
  return METHODS.includes(method) ? { id, method, path, value } : null;
}

function converted({ id, method, path, value }: LegacyRequest, index: number): Uint8Array | null {
  // No client waits for this request, so any nonzero ID will do.
  const header = { ID: id === 0n ? BigInt(index) : id };
  if (method !== "PUT") return InternalRaftRequest.encode({ header, downgradeVersionTest: { ver: "" } });
  if (path === VERSION_PATH) {
    return parseVersion(value) === null
      ? null
      : InternalRaftRequest.encode({ header, clusterVersionSet: { ver: value } });
  }
  const match = ATTRIBUTES_PATH.exec(path);
  const attributes = match === null ? null : attributesOf(value);
  if (match === null || attributes === null) return null;
  const memberID = BigInt(`0x${match[1]}`);
  return InternalRaftRequest.encode({ header, clusterMemberAttrSet: { memberID, memberAttributes: attributes } });
}

/** Parses a member's attributes from JSON. Returns null if the text is not in etcd's format. */
function attributesOf(text: string): { readonly name: string; readonly clientUrls: readonly string[] } | null {
  let parsed: { readonly name?: unknown; readonly clientURLs?: unknown };
  try {
    parsed = JSON.parse(text);
  } catch {
    return null;
  }
  const { name = "", clientURLs = [] } = parsed ?? {};
  const isText = (each: unknown): each is string => typeof each === "string";
  if (!isText(name) || !Array.isArray(clientURLs) || !clientURLs.every(isText)) return null;
  return { name, clientUrls: clientURLs };
}
