/**
 * Makes an etcd's log fit for a member of ours: converts the entries of the retired v2 store, and checks whether this program can
 * apply all of them. A member that meets an unknown entry must end, because its
 * state would differ from the others'. So a log with such an entry is refused before there is a member.
 *
 * Unknown entries come from the v2 API, up to etcd 3.5, and from future versions. No etcd has ever proposed the second form of
 * configuration changes, which changes several members at once.
 */
import { RaftOp, RaftRequestView } from "@quorate/api";
import { InternalRaftRequest } from "@quorate/api/messages";
import { RefusedError } from "@quorate/lifecycle/disaster-recovery/refused-error";
import { decodeChange, MalformedMember, parseVersion } from "@quorate/membership";
import { MalformedMessage, Reader } from "@quorate/protobuf";
import { decodeConfChange, Entry, EntryType, MalformedMessage as MalformedRaft } from "@quorate/raft";

/**
 * Index of the last unknown entry up to `appliedIndex`; 0: there is none. The database has applied these entries, but they must
 * not stay in our log, or we could send them to other members.
 * @throws RefusedError for an unknown entry after `appliedIndex`.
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

/** Why the entry cannot be applied; null if it can. */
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
 * Converts requests of the retired v2 store, which etcd 3.4 and 3.5 still write into their logs for two purposes, to the form that
 * later versions use. etcd 3.6 converts the same two when it applies them; 3.7 and we know only the new form.
 *
 *   v2 request  {1 ID, 2 method, 3 path, 4 value, ...}
 *
 *   PUT /0/members/<hex>/attributes {"name":..,"clientURLs":[..]}  ─▶ cluster_member_attr_set
 *   PUT /0/version 3.4.0                                           ─▶ cluster_version_set
 *   QGET, a read that went through the log; SYNC                   ─▶ an operation without effect
 *   anything else is about keys of the v2 API, which nobody serves any more: left as it is, for {@link lastUnknownIndex} to find
 *
 * The converted entry, or the same one if it needs no conversion.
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

/** Null if the entry is another request: none of those has a text in the second field. */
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
  // Nobody waits for this request here, so any id will do, except 0.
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

/** Null if the text is not what etcd writes. */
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
