/**
 * The membership in the format of etcd's retired v2 store, which is still the payload of a Raft snapshot. etcd before 3.6
 * takes its members from it, and 3.6 panics if it cannot parse it.
 *
 *   /0/members/<hex>/raftAttributes  {"peerURLs":[..],"isLearner":true}
 *   /0/members/<hex>/attributes      {"name":"..","clientURLs":[..]}       of started members only
 *   /0/removed_members/<hex>         empty
 *   /0/version                       3.7.0                                 once decided
 *   /1                               the keys of the v2 API
 *   /2/users, /2/roles               its users and roles
 */
import { ascending, idText } from "./member-id.ts";
import {
  decodeMember,
  encodeOwnAttributes,
  encodeRaftAttributes,
  MalformedMember,
  type Member,
  type MemberList,
} from "./member-json.ts";

export interface MembershipView {
  members(): readonly Member[];
  removedIds(): readonly bigint[];
  readonly clusterVersion: string | null;
}

interface Node {
  readonly Path: string;
  readonly CreatedIndex: number;
  readonly ModifiedIndex: number;
  /** Go's zero time, which in etcd's v2 store means that the node never expires. */
  readonly ExpireTime: "0001-01-01T00:00:00Z";
  readonly Value: string;
  /** The children of a directory node; null for a leaf node. */
  readonly Children: Record<string, Node> | null;
}

/** Returns the encoded v2 store. Equal memberships give equal bytes. */
export function encodeV2Store(membership: MembershipView): Uint8Array {
  // etcd's v2 store gave each change an index. Assign the indexes that an empty v2 store would assign if its nodes were
  // created in this order.
  let lastIndex = 0;
  const file = (path: string, value: string): Node => {
    lastIndex++;
    return node(path, lastIndex, value, null);
  };
  const members: Record<string, Node> = {};
  for (const member of [...membership.members()].sort((a, b) => ascending(a.id, b.id))) {
    const path = `/0/members/${idText(member.id)}`;
    const children: Record<string, Node> = {};
    const raftAttributes = file(`${path}/raftAttributes`, encodeRaftAttributes(member));
    if (member.clientUrls.length > 0) children.attributes = file(`${path}/attributes`, encodeOwnAttributes(member));
    children.raftAttributes = raftAttributes;
    members[idText(member.id)] = node(path, raftAttributes.CreatedIndex, "", children);
  }
  const removed: Record<string, Node> = {};
  for (const id of membership.removedIds()) {
    removed[idText(id)] = file(`/0/removed_members/${idText(id)}`, "");
  }
  const cluster: Record<string, Node> = {};
  if (Object.keys(members).length > 0) cluster.members = node("/0/members", 1, "", members);
  const firstRemoved = Object.values(removed)[0];
  if (firstRemoved !== undefined) {
    cluster.removed_members = node("/0/removed_members", firstRemoved.CreatedIndex, "", removed);
  }
  if (membership.clusterVersion !== null) cluster.version = file("/0/version", membership.clusterVersion);
  const root = node("/", 0, "", { "0": node("/0", 0, "", cluster), "1": node("/1", 0, "", {}) });
  return Buffer.from(JSON.stringify({ Root: root, CurrentIndex: lastIndex, CurrentVersion: 2 }));
}

function node(path: string, index: number, value: string, children: Record<string, Node> | null): Node {
  return {
    Path: path,
    CreatedIndex: index,
    ModifiedIndex: index,
    ExpireTime: "0001-01-01T00:00:00Z",
    Value: value,
    Children: children,
  };
}

export interface V2Store extends MemberList {
  /** The paths of the v2 API's top-level keys and directories, and of its users and roles. */
  readonly userPaths: readonly string[];
  /** False if {@link encodeV2Store} wrote it, which leaves out etcd's statistics. */
  readonly isByEtcd: boolean;
}

/** Decodes a v2 store. Throws {@link MalformedMember}. */
export function decodeV2Store(data: Uint8Array): V2Store {
  try {
    const { Root: root, Stats: stats } = JSON.parse(Buffer.from(data).toString()) as { Root: Node; Stats?: object };
    const cluster = root.Children?.["0"]?.Children;
    const members = childrenOf(cluster?.members).map(([id, { Children: parts }]) => {
      const fields = { ...JSON.parse(parts!.raftAttributes!.Value), ...JSON.parse(parts!.attributes?.Value ?? "{}") };
      return { ...decodeMember(JSON.stringify({ ...fields, id: 0 })), id: BigInt(`0x${id}`) };
    });
    const removedIds = childrenOf(cluster?.removed_members).map(([id]) => BigInt(`0x${id}`));
    // As in etcd 3.6, the empty directories that remain of deleted users and roles do not count.
    const userNodes = childrenOf(root).flatMap(([name, node]) => {
      if (name === "0") return [];
      return name === "2" ? childrenOf(node).flatMap(([, each]) => childrenOf(each)) : childrenOf(node);
    });
    return { members, removedIds, userPaths: userNodes.map(([, { Path }]) => Path), isByEtcd: stats !== undefined };
  } catch (cause) {
    throw new MalformedMember("the v2 store of the snapshot cannot be read", { cause });
  }
}

function childrenOf(node: Node | undefined): [string, Node][] {
  return Object.entries(node?.Children ?? {});
}
