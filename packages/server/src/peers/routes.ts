/**
 * All routes of the peer port. router.ts checks a request against its row before the handler of the row's name sees it, and the
 * clients take their paths from here. docs/guides/security.md lists the same rows for users.
 */
import { FORMAT } from "@quorate/mvcc";

/**
 * What a caller has to present. The first three are for callers without a certificate.
 *
 *  - none: the route is served to callers with a certificate and without, and what they send changes nothing
 *  - join token: in the body, where the join service judges it (lifecycle/src/join/join-service.ts). An observer may instead sign the
 *    request with the key of its earlier certificate.
 *  - join secret: a proof of --join-secret that is bound to the TLS connection
 *  - peer certificate: whatever the port's TLS settings accept, a member's or an observer's. Without TLS this is nothing.
 *  - member certificate: the same, but not an observer's from the cluster's own CA
 *  - voter certificate: a member certificate from the cluster's own CA for the host of a current voter
 */
export type Credential =
  | "none"
  | "join token"
  | "join secret"
  | "peer certificate"
  | "member certificate"
  | "voter certificate";

/** What a caller's headers have to match. A cluster ID is no secret: it prevents accidents. */
export type Match = "cluster ID and version" | "cluster ID" | "cluster ID, if sent" | "nothing";

export interface Route {
  /** Empty: any method. */
  readonly methods: readonly string[];
  /** A path that ends with a slash also matches everything below it. */
  readonly path: string;
  readonly credential: Credential;
  readonly match: Match;
  /** What the headers of each response tell of this member, as etcd's do. Default: nothing. */
  readonly responseHeaders?: "cluster ID and version" | "cluster ID";
}

export type RouteName =
  | ("message" | "stream" | "probe" | "snapshot" | "filesFormat" | "filesSnapshot")
  | ("version" | "members" | "promote" | "hashKv" | "leaseKeepAlive" | "leaseTimeToLive" | "downgradeEnabled")
  | ("report" | "database" | "checkpoint" | "observe" | "stopState" | "lineage")
  | ("identity" | "leave" | "diverged" | "recoveryLock" | "renew" | "caKey" | "join" | "greet" | "summary");

/** The format of storage's own files, as members name it to each other. */
export const FILES_FORMAT: string = FORMAT.replace(" ", "-");

const FILES_PATH = `/raft/snapshot/${FILES_FORMAT}`;
const RAFT: Match = "cluster ID and version";

export const ROUTES: Readonly<Record<RouteName, Route>> = {
  // etcd has the routes of this group, too.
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
  stopState: route("GET", "/members/stop-state", "peer certificate"),
  // This route has no handler, because only members of a replaced cluster get an answer, from PeerPort.fence.
  lineage: route("GET", "/members/lineage", "peer certificate"),
  identity: route("POST", "/members/identity", "member certificate"),
  leave: route("POST", "/members/leave", "member certificate"),
  diverged: route("POST DELETE", "/members/diverged", "member certificate", "cluster ID"),
  recoveryLock: route("POST", "/members/recovery-lock", "member certificate", "cluster ID"),
  renew: route("POST", "/members/renew", "member certificate"),
  caKey: route("GET", "/members/authority", "voter certificate"),
  join: route("POST", "/join", "join token"),
  greet: route("POST", "/greet", "join secret"),
  summary: route("POST", "/members/summary", "none"),
};

const NAMES = Object.keys(ROUTES) as readonly RouteName[];

/** The route for `path` that allows `method`, or else any route for `path`; null if there is none. `path` has no query. */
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
