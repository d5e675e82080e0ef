/**
 * Says what the audit log records about each RPC method: its kind, and which fields of its request and response. Only
 * the fields that are named here reach the log, so values, passwords and tokens cannot. A method without a row is
 * logged as administration, with no fields.
 */
import { AlarmAction, AlarmType, METHODS_BY_PATH, type MethodRow, prefixEnd, watchedKeyOf } from "@quorate/api";
import * as messages from "@quorate/api/messages";
import { NO_BYTES, withoutUrlPasswords } from "@quorate/platform";
import type { AuditFields } from "./json-fields.ts";
import { revocationText } from "./request-audit.ts";

/** The class of a request. Reads are logged by choice, and the other kinds always. */
export type AuditKind = "write" | "admin" | "login" | "read";

/** What a line says about a request. */
export interface RequestSummary {
  /** Default: the method's kind. */
  readonly kind?: AuditKind;
  readonly key?: Uint8Array;
  readonly rangeEnd?: Uint8Array;
  /** The user name of a login. */
  readonly loginName?: string;
  readonly fields?: AuditFields;
}

/** Decodes a message and summarizes it. Throws as the message's decoder does. */
type Summarize<Summary> = (buffer: Uint8Array, start: number, end: number) => Summary;

interface Row {
  readonly kind: AuditKind;
  /** The hot methods have hand-written readers: "put" and "range" in call-record.ts, and "txn" in txn-summary.ts. */
  readonly request?: "put" | "range" | "txn" | Summarize<RequestSummary>;
  readonly response?: Summarize<AuditFields>;
}

export interface AuditedMethod {
  /** The service without its package, and the method: "KV/Put". */
  readonly name: string;
  readonly row: MethodRow;
  readonly kind: AuditKind;
  readonly request: NonNullable<Row["request"]> | null;
  readonly response: Summarize<AuditFields> | null;
}

function of<Message extends object, Summary>(
  type: messages.MessageType<Message>,
  summarize: (message: Message) => Summary,
): Summarize<Summary> {
  return (buffer, start, end) => summarize(type.decodeRequest(buffer, start, end));
}

function admin<Request extends object>(
  type: messages.MessageType<Request>,
  pick: (request: Request) => AuditFields,
): Row {
  return { kind: "admin", request: of(type, (request) => ({ fields: pick(request) })) };
}

/** Formats a lease or member ID as etcdctl does. */
export function hex(id: bigint): string {
  return BigInt.asUintN(64, id).toString(16);
}

/** Returns the range of the keys that queue for a lock or election. */
function queueOf(name: Uint8Array): RequestSummary {
  const key = Buffer.concat([name, Buffer.from("/")]);
  return { key, rangeEnd: prefixEnd(key) };
}

/** Returns each URL's scheme, host and port. The other parts can hold a password. */
function origins(urls: readonly string[]): string[] {
  return urls.map(
    (url) =>
      /^[a-z]+:\/\/(?:[^/?#]*@)?[\w.:[\]-]+(?=$|[/?#][^@]*$)/i.exec(url)?.[0].replace(/\/\/.*@/s, "//") ?? "invalid",
  );
}

function nameIn(names: Readonly<Record<string, number>>, value: number): string {
  return Object.keys(names).find((name) => names[name] === value) ?? String(value);
}

const READ: Row = { kind: "read" };
const ELECTION_READ: Row = { kind: "read", request: of(messages.LeaderRequest, ({ name }) => queueOf(name)) };
const PERMISSIONS = { READ: 0, WRITE: 1, READWRITE: 2 };
const DOWNGRADE_ACTIONS = { VALIDATE: 0, ENABLE: 1, CANCEL: 2 };

const ROWS: Readonly<Record<string, Row>> = {
  "KV/Range": { kind: "read", request: "range" },
  "KV/RangeStream": { kind: "read", request: "range" },
  "KV/Put": { kind: "write", request: "put" },
  "KV/DeleteRange": { kind: "write", request: "range" },
  "KV/Txn": { kind: "write", request: "txn" },
  "KV/Compact": admin(messages.CompactionRequest, ({ revision }) => ({ compact_revision: revision })),
  "Watch/Watch": {
    kind: "read",
    request: of(messages.WatchRequest, ({ createRequest: create }) =>
      create === undefined ? {} : { key: watchedKeyOf(create.key), rangeEnd: create.rangeEnd },
    ),
  },

  "Lease/LeaseGrant": {
    kind: "write",
    request: of(messages.LeaseGrantRequest, ({ ID }) => ({ fields: { lease: ID === 0n ? undefined : hex(ID) } })),
    response: of(messages.LeaseGrantResponse, ({ ID, TTL }) => ({ lease: hex(ID), ttl: TTL })),
  },
  "Lease/LeaseRevoke": {
    kind: "write",
    request: of(messages.LeaseRevokeRequest, ({ ID }) => ({ fields: { lease: hex(ID) } })),
  },
  "Lease/LeaseKeepAlive": READ,
  "Lease/LeaseTimeToLive": {
    kind: "read",
    request: of(messages.LeaseTimeToLiveRequest, ({ ID }) => ({ fields: { lease: hex(ID) } })),
  },
  "Lease/LeaseLeases": READ,

  "Cluster/MemberAdd": {
    ...admin(messages.MemberAddRequest, ({ peerURLs, isLearner }) => ({
      peer_urls: origins(peerURLs),
      learner: isLearner,
    })),
    response: of(messages.MemberAddResponse, ({ member }) => ({ member_id: member && hex(member.ID) })),
  },
  "Cluster/MemberRemove": admin(messages.MemberRemoveRequest, ({ ID }) => ({ member_id: hex(ID) })),
  "Cluster/MemberUpdate": admin(messages.MemberUpdateRequest, ({ ID, peerURLs }) => ({
    member_id: hex(ID),
    peer_urls: origins(peerURLs),
  })),
  "Cluster/MemberPromote": admin(messages.MemberPromoteRequest, ({ ID }) => ({ member_id: hex(ID) })),
  "Cluster/MemberList": READ,

  "Maintenance/Alarm": {
    kind: "admin",
    request: of(messages.AlarmRequest, ({ action, memberID, alarm }): RequestSummary => {
      if (action === AlarmAction.GET) return { kind: "read" };
      return {
        fields: { action: nameIn(AlarmAction, action), alarm: nameIn(AlarmType, alarm), member_id: hex(memberID) },
      };
    }),
  },
  "Maintenance/Status": READ,
  "Maintenance/MoveLeader": admin(messages.MoveLeaderRequest, ({ targetID }) => ({ member_id: hex(targetID) })),
  "Maintenance/Downgrade": admin(messages.DowngradeRequest, ({ action, version }) => ({
    action: nameIn(DOWNGRADE_ACTIONS, action),
    version,
  })),

  "Auth/AuthStatus": READ,
  "Auth/Authenticate": {
    kind: "login",
    request: of(messages.AuthenticateRequest, ({ name }) => ({ loginName: name })),
  },
  "Auth/UserAdd": admin(messages.AuthUserAddRequest, ({ name }) => ({ name })),
  "Auth/UserGet": admin(messages.AuthUserGetRequest, ({ name }) => ({ name })),
  "Auth/UserDelete": admin(messages.AuthUserDeleteRequest, ({ name }) => ({ name })),
  "Auth/UserChangePassword": admin(messages.AuthUserChangePasswordRequest, ({ name }) => ({ name })),
  "Auth/UserGrantRole": admin(messages.AuthUserGrantRoleRequest, ({ user, role }) => ({ name: user, role })),
  "Auth/UserRevokeRole": admin(messages.AuthUserRevokeRoleRequest, ({ name, role }) => ({ name, role })),
  "Auth/RoleAdd": admin(messages.AuthRoleAddRequest, ({ name }) => ({ role: name })),
  "Auth/RoleGet": admin(messages.AuthRoleGetRequest, ({ role }) => ({ role })),
  "Auth/RoleDelete": admin(messages.AuthRoleDeleteRequest, ({ role }) => ({ role })),
  "Auth/RoleGrantPermission": {
    kind: "admin",
    request: of(messages.AuthRoleGrantPermissionRequest, ({ name, perm }) => ({
      ...(perm && { key: perm.key, rangeEnd: perm.rangeEnd }),
      fields: { role: name, permission: perm && nameIn(PERMISSIONS, perm.permType) },
    })),
  },
  "Auth/RoleRevokePermission": {
    kind: "admin",
    request: of(messages.AuthRoleRevokePermissionRequest, ({ role, key, rangeEnd }) => ({
      key,
      rangeEnd,
      fields: { role },
    })),
  },

  "Lock/Lock": {
    kind: "write",
    request: of(messages.LockRequest, ({ name, lease }) => ({ ...queueOf(name), fields: { lease: hex(lease) } })),
  },
  "Lock/Unlock": { kind: "write", request: of(messages.UnlockRequest, ({ key }) => ({ key })) },
  "Election/Campaign": {
    kind: "write",
    request: of(messages.CampaignRequest, ({ name, lease }) => ({ ...queueOf(name), fields: { lease: hex(lease) } })),
  },
  "Election/Proclaim": {
    kind: "write",
    request: of(messages.ProclaimRequest, ({ leader }) => ({ key: leader?.key ?? NO_BYTES })),
  },
  "Election/Resign": {
    kind: "write",
    request: of(messages.ResignRequest, ({ leader }) => ({ key: leader?.key ?? NO_BYTES })),
  },
  "Election/Leader": ELECTION_READ,
  "Election/Observe": ELECTION_READ,

  "Health/Check": READ,
  "Health/Watch": READ,
  "Health/List": READ,
  "Witness/WitnessSet": admin(messages.WitnessSetRequest, ({ location }) => ({
    location: withoutUrlPasswords(location),
  })),
  // The request's name may be a join token, so the line has what the response says was revoked.
  "Certificates/CertificateRevoke": {
    ...admin(messages.CertificateRevokeRequest, ({ dryRun }) => ({ dry_run: dryRun })),
    response: of(messages.CertificateRevokeResponse, ({ revocations }) => ({
      revoked: revocations.map(revocationText),
    })),
  },
  "Diagnosis/Report": READ,
  "History/Stamps": READ,
  "History/Moment": READ,
  "History/Versions": { kind: "read", request: of(messages.VersionsRequest, ({ key }) => ({ key })) },
  "Space/SpaceByPrefix": {
    kind: "admin",
    request: of(messages.SpaceByPrefixRequest, ({ prefix }) => ({ key: prefix, rangeEnd: prefixEnd(prefix) })),
  },
};

/** Every served method, by its gRPC path. */
export const AUDITED_METHODS: ReadonlyMap<string, AuditedMethod> = new Map(
  [...METHODS_BY_PATH].map(([path, row]) => {
    const name = path.slice(path.lastIndexOf(".") + 1);
    const { kind, request = null, response = null } = ROWS[name] ?? ({ kind: "admin" } as Row);
    return [path, { name, row, kind, request, response }];
  }),
);
