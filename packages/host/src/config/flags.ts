/**
 * The table of all etcd v3.7 server flags and Quorate's own: name, type, default, configuration file key and help text.
 * old-flags.ts adds those of older versions. The parsers for the command line, ETCD_* variables and files, `--help`,
 * `--print-config` and docs/reference/flags.md all derive from it. To add a flag, add a row here and a field in
 * config.ts, decide whether it belongs in shared-settings.ts, then run `npm run docs:flags`.
 */
export type FlagKind = "string" | "boolean" | "integer" | "unsigned" | "duration" | "urls" | "list";

export interface Flag {
  readonly name: string;
  readonly kind: FlagKind;
  /** The default value, in command-line syntax. */
  readonly default: string;
  /** The dotted path of the flag's key in a configuration file, or null if a file cannot set it. */
  readonly fileKey: string | null;
  readonly help: string;
  /** Why the flag has no effect in Quorate, shown by `--help` and in a startup warning. Null if the flag works. */
  readonly reason: string | null;
  /** True if the flag exists only in Quorate, not in etcd. */
  readonly isOwn: boolean;
}

function flag(
  name: string,
  kind: FlagKind,
  defaultText: string,
  help: string,
  fileKey: string | null = name,
  reason: string | null = null,
): Flag {
  return { name, kind, default: defaultText, fileKey, help, reason, isOwn: false };
}

/** Defines a flag that exists only in Quorate. */
function own(...row: Parameters<typeof flag>): Flag {
  return { ...flag(...row), isOwn: true };
}

/** Defines an etcd flag that is accepted but has no effect, for the given `reason`. */
function inert(
  name: string,
  kind: FlagKind,
  defaultText: string,
  help: string,
  reason: string,
  fileKey: string = name,
): Flag {
  return flag(name, kind, defaultText, help, fileKey, reason);
}

const clientTls = (key: string): string => `client-transport-security.${key}`;
const peerTls = (key: string): string => `peer-transport-security.${key}`;
const discovery = (key: string): string => `discovery-config.${key}`;

const NEVER_DIALS_ITSELF = "the server never dials its own port";

export const FLAGS: readonly Flag[] = [
  // General member flags.
  own(
    "address",
    "string",
    "",
    "IP address or DNS name of this host. Sets the URLs below and enables TLS with the built-in CA.",
  ),
  own(
    "join",
    "string",
    "",
    "Join token from quorate cluster invite, or host names that resolve to all members: a,b:2380.",
  ),
  own(
    "observer",
    "boolean",
    "false",
    "Run as a read replica: replicate from a running cluster and serve clients, but never vote.",
  ),
  own(
    "join-secret",
    "string",
    "",
    "With host names in --join: shared secret that admits a member. At least 16 characters.",
  ),
  own(
    "join-count",
    "unsigned",
    "3",
    "With host names in --join: number of hosts without data needed to bootstrap a cluster.",
  ),
  own(
    "follow-stateful-set",
    "boolean",
    "false",
    "With host names in --join: members leave when their StatefulSet is scaled down.",
  ),
  own(
    "keep-quorum",
    "boolean",
    "false",
    "In a StatefulSet: after SIGTERM, keep serving while the quorum needs this member.",
  ),
  own(
    "certificate-names",
    "list",
    "",
    "Additional names (SANs) for the certificate that the built-in CA issues to this member.",
  ),
  own(
    "new-addresses",
    "list",
    "",
    "The new addresses of all members, when members with --address change address together.",
  ),
  flag("name", "string", "default", "Human-readable name for this member."),
  flag("data-dir", "string", "", "Path to the data directory; <name>.etcd if empty."),
  flag("wal-dir", "string", "", "Path to a dedicated directory for the write-ahead log (WAL)."),
  own(
    "import-etcd",
    "boolean",
    "false",
    "Convert an etcd data directory in place. Defaults to true when invoked as etcd.",
  ),
  flag(
    "snapshot-count",
    "unsigned",
    "10000",
    "Number of applied entries that triggers a snapshot and truncates the Raft log.",
  ),
  flag(
    "snapshot-catchup-entries",
    "unsigned",
    "5000",
    "Number of entries kept in the Raft log after a snapshot, for slow followers.",
  ),
  flag("heartbeat-interval", "unsigned", "100", "Milliseconds between heartbeats."),
  flag("election-timeout", "unsigned", "1000", "Milliseconds without a leader before an election."),
  flag("initial-election-tick-advance", "boolean", "true", "Shorten the first election timeout after startup."),
  own("leader-priority", "integer", "0", "Leadership moves to the healthy voter with the highest priority, 0 to 1000."),
  own("zone", "string", "", "This member's site, rack or availability zone, for quorate cluster status."),
  flag("listen-peer-urls", "urls", "http://localhost:2380", "URLs to listen on for peers."),
  flag("listen-client-urls", "urls", "http://localhost:2379", "URLs to listen on for clients."),
  flag("listen-client-http-urls", "urls", "", "URLs to listen on for HTTP clients, separately from gRPC."),
  flag("listen-metrics-urls", "urls", "", "Extra URLs for metrics and health."),
  inert(
    "max-snapshots",
    "unsigned",
    "5",
    "Maximum number of snapshot files to keep.",
    "snapshots leave no files behind",
  ),
  inert("max-wals", "unsigned", "5", "Maximum number of WAL files to keep.", "the WAL reuses its files"),
  inert(
    "memory-mlock",
    "boolean",
    "false",
    "Keep the database's pages in memory.",
    "Node cannot lock memory; turn swap off instead",
  ),
  flag(
    "quota-backend-bytes",
    "integer",
    "0",
    "Storage quota for live keys and values, in bytes; 0: 2 GiB, negative: none.",
  ),
  own(
    "history-limit-bytes",
    "integer",
    "0",
    "Size limit for old revisions, in bytes; 0: same as the quota, negative: none.",
  ),
  own("auto-disarm-nospace", "boolean", "true", "Disarm the NOSPACE alarm automatically once space has been freed."),
  own(
    "max-client-connections",
    "unsigned",
    "32768",
    "Maximum number of client connections; 0: limited only by file descriptors.",
  ),
  inert(
    "backend-bbolt-freelist-type",
    "string",
    "map",
    "How bbolt keeps its free pages: map or array.",
    "the database has no pages",
  ),
  flag("backend-batch-interval", "duration", "0s", "Maximum time before applied state is flushed; 0: 1s."),
  flag(
    "backend-batch-limit",
    "integer",
    "0",
    "Maximum number of operations before applied state is flushed; 0: 10000.",
  ),
  flag("max-txn-ops", "unsigned", "128", "Maximum number of operations in a transaction."),
  flag("max-request-bytes", "unsigned", "1572864", "Maximum size of a client request, in bytes."),
  flag("max-concurrent-streams", "unsigned", "100000", "Maximum number of concurrent calls on one connection."),
  flag(
    "grpc-keepalive-min-time",
    "duration",
    "5s",
    "Minimum interval between a client's pings; clients that ping more often are disconnected.",
  ),
  flag("grpc-keepalive-interval", "duration", "2h0m0s", "Idle time after which a client is pinged; 0: never."),
  flag(
    "grpc-keepalive-timeout",
    "duration",
    "20s",
    "Disconnect a client that does not respond to a ping within this time; 0: never ping.",
  ),
  flag(
    "socket-reuse-port",
    "boolean",
    "false",
    "Share ports with other processes (SO_REUSEPORT).",
    "socket-options.reuse-port",
  ),
  flag(
    "socket-reuse-address",
    "boolean",
    "false",
    "Always enabled: ports in TIME_WAIT can be bound (SO_REUSEADDR).",
    "socket-options.reuse-address",
  ),
  flag("enable-grpc-gateway", "boolean", "true", "Serve the API as JSON under /v3/, and keys under /kv/."),
  own("enable-console", "boolean", "true", "Serve the web console under /ui/; requires --enable-grpc-gateway."),
  flag("raft-read-timeout", "duration", "5s", "Read timeout of peer connections, 5s at least.", null),
  flag("raft-write-timeout", "duration", "5s", "Write timeout of peer connections, 5s at least.", null),
  flag("feature-gates", "string", "", "Features to turn on or off, as in A=true,B=false."),
  // Clustering flags.
  flag("initial-advertise-peer-urls", "urls", "http://localhost:2380", "URLs that other members use."),
  flag("initial-cluster", "string", "", "Members of a new cluster: name=url,name2=url2."),
  flag("initial-cluster-state", "string", "new", "new, or existing to join a running cluster."),
  flag("initial-cluster-token", "string", "etcd-cluster", "Distinguishes clusters that have the same URLs."),
  flag("advertise-client-urls", "urls", "http://localhost:2379", "URLs that clients use."),
  flag("discovery-token", "string", "", "Names the cluster in v3 discovery.", discovery("token")),
  flag(
    "discovery-endpoints",
    "list",
    "",
    "Endpoints of another cluster, for v3 discovery.",
    discovery("client.endpoints"),
  ),
  flag(
    "discovery-dial-timeout",
    "duration",
    "2s",
    "Timeout for connecting to a discovery endpoint.",
    discovery("client.dial-timeout"),
  ),
  flag(
    "discovery-request-timeout",
    "duration",
    "5s",
    "Timeout for a v3 discovery request.",
    discovery("client.request-timeout"),
  ),
  flag(
    "discovery-keepalive-time",
    "duration",
    "2s",
    "Idle time before a discovery endpoint is pinged.",
    discovery("client.keepalive-time"),
  ),
  flag(
    "discovery-keepalive-timeout",
    "duration",
    "6s",
    "Timeout for the response to a keepalive ping to a discovery endpoint.",
    discovery("client.keepalive-timeout"),
  ),
  flag(
    "discovery-insecure-transport",
    "boolean",
    "true",
    "No TLS to endpoints without a scheme.",
    discovery("client.secure.insecure-transport"),
  ),
  flag(
    "discovery-insecure-skip-tls-verify",
    "boolean",
    "false",
    "Accept any certificate of an endpoint.",
    discovery("client.secure.insecure-skip-tls-verify"),
  ),
  flag("discovery-cert", "string", "", "Client certificate for discovery endpoints.", discovery("client.secure.cert")),
  flag("discovery-key", "string", "", "Private key for --discovery-cert.", discovery("client.secure.key")),
  flag("discovery-cacert", "string", "", "CA of discovery endpoints.", discovery("client.secure.cacert")),
  flag("discovery-user", "string", "", "User of the discovery cluster.", discovery("client.auth.username")),
  flag("discovery-password", "string", "", "Password for --discovery-user.", discovery("client.auth.password")),
  flag("discovery-fallback", "string", "exit", "What to do if discovery fails.", null, "the member always exits"),
  flag("discovery-srv", "string", "", "DNS domain for SRV bootstrap."),
  flag("discovery-srv-name", "string", "", "Suffix of the SRV service name."),
  flag("strict-reconfig-check", "boolean", "true", "Reject membership changes that risk quorum loss."),
  flag("pre-vote", "boolean", "true", "Enable Raft pre-vote: check that an election can be won before starting it."),
  flag(
    "auto-compaction-retention",
    "string",
    "0",
    "History to keep: 10h, 30m, 5 (hours), 1000 (revisions); 0: all. With --address or --join the default is a day.",
  ),
  flag(
    "auto-compaction-mode",
    "string",
    "periodic",
    "periodic (retention is a duration) or revision (retention is a number of revisions).",
  ),
  inert("v2-deprecation", "string", "", "Deprecation stage of the v2 store.", "there is no v2 store"),
  // Security flags.
  flag("cert-file", "string", "", "TLS certificate of the client port.", clientTls("cert-file")),
  flag("key-file", "string", "", "TLS key of the client port.", clientTls("key-file")),
  inert(
    "client-cert-file",
    "string",
    "",
    "Certificate that the server presents when it dials its own client port.",
    NEVER_DIALS_ITSELF,
    clientTls("client-cert-file"),
  ),
  inert(
    "client-key-file",
    "string",
    "",
    "Private key for --client-cert-file.",
    NEVER_DIALS_ITSELF,
    clientTls("client-key-file"),
  ),
  flag(
    "client-cert-auth",
    "boolean",
    "false",
    "Require client certificates (mTLS), and use their common name as the user.",
    clientTls("client-cert-auth"),
  ),
  flag(
    "trusted-ca-file",
    "string",
    "",
    "CA of client certificates; setting it makes them mandatory.",
    clientTls("trusted-ca-file"),
  ),
  flag("client-crl-file", "string", "", "Revocation list (CRL) for client certificates.", null),
  flag(
    "client-cert-allowed-hostname",
    "list",
    "",
    "Names a client certificate must match.",
    clientTls("allowed-hostname"),
  ),
  flag("auto-tls", "boolean", "false", "Self-signed client-port certificate.", clientTls("auto-tls")),
  flag("peer-cert-file", "string", "", "TLS certificate of the peer port.", peerTls("cert-file")),
  flag("peer-key-file", "string", "", "TLS key of the peer port.", peerTls("key-file")),
  flag("peer-client-cert-file", "string", "", "Certificate used when dialling peers.", peerTls("client-cert-file")),
  flag("peer-client-key-file", "string", "", "Key used when dialling peers.", peerTls("client-key-file")),
  flag("peer-client-cert-auth", "boolean", "false", "Require peer certificates.", peerTls("client-cert-auth")),
  flag("peer-trusted-ca-file", "string", "", "CA of peer certificates.", peerTls("trusted-ca-file")),
  flag("peer-auto-tls", "boolean", "false", "Self-signed peer-port certificate.", peerTls("auto-tls")),
  flag("peer-crl-file", "string", "", "Revocation list (CRL) for peer certificates.", null),
  flag("peer-cert-allowed-cn", "list", "", "Common names a peer certificate must have.", peerTls("allowed-cn")),
  flag("peer-cert-allowed-hostname", "list", "", "Names a peer certificate must match.", peerTls("allowed-hostname")),
  flag(
    "peer-skip-client-san-verification",
    "boolean",
    "false",
    "Accept peer certificates that do not name the address they come from.",
    peerTls("skip-client-san-verification"),
  ),
  flag("self-signed-cert-validity", "unsigned", "1", "Years an auto-tls certificate is valid."),
  flag("cipher-suites", "list", "", "Cipher suites of TLS 1.2, IANA's names."),
  flag("tls-min-version", "string", "TLS1.2", "TLS1.2 or TLS1.3."),
  flag("tls-max-version", "string", "", "TLS1.2, TLS1.3 or empty."),
  flag("cors", "list", "*", "Allowed CORS origins; *: all. Unless it is set, no other origin may read or write keys."),
  flag(
    "host-whitelist",
    "list",
    "*",
    "Allowed Host headers on plaintext HTTP; *: all. Unless it is set, a member rejects browsers that use unknown names.",
  ),
  // Authentication flags.
  own(
    "open-loopback-port",
    "boolean",
    "false",
    "With --address or --join, serve every local user at http://127.0.0.1:2379, without a certificate.",
  ),
  own(
    "trust-peer-network",
    "boolean",
    "false",
    "Let callers of a peer port without mTLS replicate and download the database without root's password.",
  ),
  own(
    "recheck-watch-permissions",
    "boolean",
    "true",
    "Cancel watches whose user has lost read permission. With false, those over gRPC and the JSON API continue.",
  ),
  own(
    "anonymous-reader",
    "string",
    "",
    "User as whom unauthenticated requests read keys under /kv/ on this member; none if empty.",
  ),
  flag("auth-token", "string", "simple", "Auth token type: simple, jwt,OPTION=VALUE,..., or empty for none."),
  flag("bcrypt-cost", "unsigned", "10", "Cost of password hashes, 4 to 31."),
  flag("auth-token-ttl", "unsigned", "300", "Seconds after which an unused simple token expires."),
  // Profiling and metrics flags.
  flag("enable-pprof", "boolean", "false", "Serve profiles to clients under /debug/pprof/."),
  flag("metrics", "string", "basic", "basic or extensive."),
  flag("enable-distributed-tracing", "boolean", "false", "Send traces of requests to an OpenTelemetry collector."),
  flag(
    "distributed-tracing-address",
    "string",
    "localhost:4317",
    "Address of the collector, which must accept OTLP over gRPC.",
  ),
  flag("distributed-tracing-service-name", "string", "etcd", "Name of the cluster in traces."),
  flag("distributed-tracing-instance-id", "string", "", "Name of this member in traces; none if empty."),
  flag(
    "distributed-tracing-sampling-rate",
    "integer",
    "0",
    "Requests sampled per million, among those that are not already part of a trace.",
  ),
  // Logging flags.
  inert("logger", "string", "zap", "zap or capnslog.", "the log always has zap's format"),
  flag("log-outputs", "list", "default", "default, stderr, stdout, systemd/journal or file paths."),
  flag("log-level", "string", "info", "debug, info, warn, error, panic or fatal."),
  flag("log-format", "string", "json", "json or console."),
  flag("enable-log-rotation", "boolean", "false", "Rotate the log file by size."),
  flag(
    "log-rotation-config-json",
    "string",
    '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}',
    "Size (megabytes) at which logs rotate, and how many days and files to keep (0: all).",
  ),
  flag("warning-unary-request-duration", "duration", "300ms", "Slower calls are logged."),
  // Audit log flags.
  own(
    "audit-log",
    "string",
    "",
    "Append a JSON line for each write, admin request, login and denial to this file, or to stdout.",
  ),
  own("audit-log-reads", "boolean", "false", "Also log every read to the audit log."),
  own("audit-log-read-prefixes", "list", "", "Also log the reads that overlap these key prefixes to the audit log."),
  own("audit-log-required", "boolean", "false", "Refuse requests while their audit lines cannot be written."),
  // Backup flags.
  own(
    "backup-to",
    "string",
    "",
    "Take automatic backups to this directory or to s3://BUCKET/PREFIX (configured by AWS_* environment variables).",
  ),
  own("backup-every", "string", "1h", "Time between backups, such as 15m or 1d."),
  own(
    "backup-keep",
    "string",
    "24h,30d",
    "Backup retention: keep all backups of the first span, then one per unit; 30d is one a day.",
  ),
  own(
    "backup-continuous",
    "string",
    "",
    "Also store what has changed, at this interval, so that any moment can be restored. Without a value: 10s.",
  ),
  own("backup-encrypt-to", "list", "", "Encrypt backups to these age public keys (age1...). May be repeated."),
  own(
    "backup-ca",
    "boolean",
    "true",
    "Encrypted backups carry the built-in CA with its key, so that a restore keeps the clients.",
  ),
  own("backup-s3-sse", "string", "", "Server-side encryption to request from S3: AES256, aws:kms or aws:kms:dsse."),
  own(
    "backup-s3-sse-kms-key-id",
    "string",
    "",
    "The KMS key for server-side encryption: an ID, ARN or alias. Implies aws:kms.",
  ),
  // Flags for optional features.
  flag("corrupt-check-time", "duration", "0s", "Time between corruption checks; 0: off."),
  flag("compact-hash-check-time", "duration", "1m0s", "Time between checks, with the gate CompactHashCheck."),
  flag(
    "compaction-batch-limit",
    "integer",
    "0",
    "Records processed per compaction batch under low write load; 0: 1000.",
  ),
  flag(
    "compaction-sleep-interval",
    "duration",
    "0s",
    "Pause between compaction batches under low write load; 0: 10ms.",
  ),
  flag("watch-progress-notify-interval", "duration", "0s", "Time between progress notifications; 0: 10m."),
  flag("warning-apply-duration", "duration", "100ms", "Slower applies are logged."),
  flag(
    "bootstrap-defrag-threshold-megabytes",
    "unsigned",
    "0",
    "Defragment at startup if that frees at least this many megabytes; 0: never.",
  ),
  flag("max-learners", "integer", "1", "Maximum number of learners in the cluster; must be the same on all members."),
  flag("downgrade-check-time", "duration", "5s", "Time between checks whether a downgrade is done; 0: never."),
  // Unsafe flags.
  flag("force-new-cluster", "boolean", "false", "Keep the data, and create a new single-member cluster."),
  flag("unsafe-no-fsync", "boolean", "false", "Disable fsync: a host crash loses data."),
  // Flags that name a configuration file or only print information.
  flag("config-file", "string", "", "Read the configuration from this file instead.", null),
  flag("version", "boolean", "false", "Print the version and exit.", null),
  own("print-config", "boolean", "false", "Print the effective configuration and exit.", null),
];

/** Settings that exist only in a configuration file, not as flags. */
const FILE_ONLY: readonly Flag[] = [
  flag("client-cert-allowed-cn", "list", "", "Common names of clients.", clientTls("allowed-cn")),
];

export const FLAG_BY_NAME: ReadonlyMap<string, Flag> = new Map(FLAGS.map((each) => [each.name, each]));

/** All flags and file-only settings, by name. */
export const SETTING_BY_NAME: ReadonlyMap<string, Flag> = new Map(
  [...FLAGS, ...FILE_ONLY].map((each) => [each.name, each]),
);

/** Flags from early etcd versions, which etcd still accepts and silently ignores. */
export const IGNORED_FLAGS: ReadonlySet<string> = new Set([
  "cluster-active-size",
  "cluster-remove-delay",
  "cluster-sync-interval",
  "config",
  "force",
  "max-result-buffer",
  "max-retry-attempts",
  "peer-heartbeat-interval",
  "peer-election-timeout",
  "retry-interval",
  "snapshot",
  "v",
  "vv",
  "test.coverprofile",
  "test.outputdir",
]);

/** Returns the environment variable that sets a flag: ETCD_DATA_DIR for data-dir. */
export function environmentName(flagName: string): string {
  return `ETCD_${flagName.toUpperCase().replaceAll("-", "_")}`;
}
