/**
 * The table of all peer port routes. router.ts checks each request against its route before the handler runs, and the
 * clients take their paths from here. docs/reference/access-control.md lists the same routes for users.
 *
 * Only clusters with the built-in CA serve /join, /greet, /members/registry, /members/renew, /members/old-clients, and
 * the routes under /admin/ and /members/authority.
 */
import { FORMAT } from "@quorate/mvcc";

/**
 * The credential that a caller must present. The first three kinds are for callers without a certificate.
 *
 * - none: the route is open to callers with or without a certificate, and changes no state
 * - join token: sent in the body, and validated by the join service (lifecycle/src/join/join-service.ts). An observer
 *   may instead sign the request with the key of its previous certificate.
 * - join secret: a proof of --join-secret that is bound to the TLS session
 * - peer certificate: any member or observer certificate that the port's TLS settings accept. Without mTLS, nothing is
 *   required, except by {@link ROOT_PASSWORD_RULES}.
 * - member certificate: the same, except for observer certificates from the built-in CA
 * - voter certificate: a member certificate from the built-in CA that is valid for the host of a current voter
 * - own key: a certificate for this member's own key, which only commands that can read its data directory have
 */
export type Credential =
  "none" | "join token" | "join secret" | "peer certificate" | "member certificate" | "voter certificate" | "own key";

/**
 * The request headers that must match this member's values. The cluster ID is not a secret; the check only prevents
 * accidents.
 */
export type Match = "cluster ID and version" | "cluster ID" | "cluster ID, if sent" | "nothing";

export interface Route {
  /** The allowed HTTP methods. An empty list allows any method. */
  readonly methods: readonly string[];
  /** A path that ends with a slash also matches everything below it. */
  readonly path: string;
  readonly credential: Credential;
  readonly match: Match;
  /** The headers about this member that each response of the route carries, as in etcd. Default: none. */
  readonly responseHeaders?: "cluster ID and version" | "cluster ID";
}

export type RouteName =
  | ("message" | "stream" | "probe" | "snapshot" | "filesFormat" | "filesSnapshot")
  | ("version" | "members" | "promote" | "hashKv" | "leaseKeepAlive" | "leaseTimeToLive" | "downgradeEnabled")
  | ("registry" | "certificates" | "revoke")
  | ("rotateCa" | "oldClients" | "keyDeleted")
  | ("report" | "database" | "checkpoint" | "observe" | "stopState" | "lineage" | "witness")
  | ("identity" | "leave" | "diverged" | "recoveryLock" | "renew" | "caKey" | "join" | "greet" | "summary");

/** The name of the native storage format, as used in peer requests. */
export const FILES_FORMAT: string = FORMAT.replace(" ", "-");

/** The HTTP status with which a member responds if it has not applied the requested index yet. */
export const STATUS_LAGGING = 409;

const FILES_PATH = `/raft/snapshot/${FILES_FORMAT}`;
const RAFT: Match = "cluster ID and version";

export const ROUTES: Readonly<Record<RouteName, Route>> = {
  // etcd also serves the routes in this group.
  message: route("POST", "/raft", "member certificate", RAFT, "cluster ID"),
  stream: route("GET", "/raft/stream/", "member certificate", RAFT, "cluster ID and version"),
  snapshot: route("POST", "/raft/snapshot", "member certificate", RAFT, "cluster ID"),
  probe: route("", "/raft/probing", "member certificate"),
  version: route("GET HEAD", "/version", "peer certificate"),
  members: route("GET HEAD", "/members", "peer certificate", "nothing", "cluster ID"),
  promote: route("POST", "/members/promote/", "peer certificate", "nothing", "cluster ID"),
  hashKv: route("GET HEAD", "/members/hashkv", "peer certificate", "cluster ID, if sent"),
  leaseKeepAlive: route("POST", "/leases", "peer certificate"),
  leaseTimeToLive: route("POST", "/leases/internal", "peer certificate"),
  downgradeEnabled: route("GET HEAD", "/downgrade/enabled", "peer certificate", "nothing", "cluster ID"),

  filesFormat: route("GET", FILES_PATH, "member certificate"),
  filesSnapshot: route("POST", FILES_PATH, "member certificate", RAFT, "cluster ID"),
  report: route("GET HEAD", "/members/report", "peer certificate"),
  database: route("GET POST", "/members/database", "peer certificate", RAFT),
  checkpoint: route("GET HEAD", "/members/key-index", "peer certificate", RAFT),
  observe: route("POST", "/members/observe", "peer certificate", RAFT),
  registry: route("GET", "/members/registry", "peer certificate", "cluster ID"),
  stopState: route("GET", "/members/stop-state", "peer certificate"),
  // Members call this route to ask whether a disaster recovery has replaced their cluster. It needs no handler, because
  // PeerPort.fence responds to every request from a replaced cluster.
  lineage: route("GET", "/members/lineage", "peer certificate"),
  identity: route("POST", "/members/identity", "member certificate"),
  leave: route("POST", "/members/leave", "member certificate"),
  diverged: route("POST DELETE", "/members/diverged", "member certificate", "cluster ID"),
  recoveryLock: route("POST", "/members/recovery-lock", "member certificate", "cluster ID"),
  witness: route("POST", "/members/witness", "member certificate", "cluster ID"),
  renew: route("POST", "/members/renew", "member certificate"),
  caKey: route("GET", "/members/authority", "voter certificate"),
  certificates: route("POST", "/admin/certificates", "own key"),
  revoke: route("POST", "/admin/revoke", "own key"),
  keyDeleted: route("GET POST", "/members/authority/deleted", "member certificate", "cluster ID"),
  oldClients: route("GET", "/members/old-clients", "member certificate"),
  rotateCa: route("POST", "/admin/rotate-ca", "own key"),
  join: route("POST", "/join", "join token"),
  greet: route("POST", "/greet", "join secret"),
  summary: route("POST", "/members/summary", "none"),
};

/**
 * The routes on which a caller without a verified certificate needs root's password while authentication is on
 * (root-password-gate.ts). Every other route shows neither keys nor values to such a caller, and writes none.
 *
 * - always: a route of ours that hands out stored data
 * - if sole member: a route of etcd's protocol that shows or changes stored data. Members have no password to present,
 *   so it can be closed only while no other member exists.
 */
export const ROOT_PASSWORD_RULES: { readonly [Name in RouteName]?: "always" | "if sole member" } = {
  observe: "always",
  database: "always",
  checkpoint: "always",
  message: "if sole member",
  snapshot: "if sole member",
  filesSnapshot: "if sole member",
  hashKv: "if sole member",
  leaseKeepAlive: "if sole member",
  leaseTimeToLive: "if sole member",
};

/** The request header with root's password, as base64 of its UTF-8. */
export const ROOT_PASSWORD_HEADER = "x-quorate-root-password";

const NAMES = Object.keys(ROUTES) as readonly RouteName[];

/**
 * Returns the route for `path` that allows `method`, or else any route for `path`, or null if there is none. `path` has
 * no query string.
 */
export function routeNameOf(method: string, path: string): RouteName | null {
  let found: RouteName | null = null;
  for (const name of NAMES) {
    const row = ROUTES[name];
    if (!(row.path.endsWith("/") ? path.startsWith(row.path) : path === row.path)) continue;
    if (allows(row, method)) return name;
    found = name;
  }
  return found;
}

/** True for /version and for the routes that carry Raft messages or the database, which witness-gate.ts guards. */
export function needsWitnessSupport(name: RouteName): boolean {
  return name === "version" || ROUTES[name].match === RAFT;
}

export function mayNeedRootPassword(method: string, path: string): boolean {
  const name = routeNameOf(method, path);
  return name !== null && name in ROOT_PASSWORD_RULES;
}

export function allows({ methods }: Route, method: string): boolean {
  return methods.length === 0 || methods.includes(method);
}

function route(
  methods: string,
  path: string,
  credential: Credential,
  match: Match = "nothing",
  responseHeaders?: Route["responseHeaders"],
): Route {
  return {
    methods: methods === "" ? [] : methods.split(" "),
    path,
    credential,
    match,
    ...(responseHeaders && { responseHeaders }),
  };
}
