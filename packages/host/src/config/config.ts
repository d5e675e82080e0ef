/**
 * The server's configuration: one immutable object, built at startup from the command line, ETCD_* environment
 * variables or a configuration file, with etcd's names, defaults, validation and error messages. The rest of the server
 * uses this object and never reads flags or the environment.
 */

import type { SharedSettings } from "@quorate/health";
import type { BootstrapConfig, ClusterMember } from "@quorate/lifecycle/bootstrap/initial-cluster";
import type { Pod } from "@quorate/lifecycle/stateful-set/pod";
import type { AutoCompaction, MemberOptions, MemberSettings, Platform, StartupSettings } from "@quorate/member";
import { isTls, VERSIONS } from "@quorate/membership";
import { parseDurationMs } from "@quorate/platform";
import { type BuiltInCaConfig, OBSERVER_NAME, withAddress } from "./address-flag.ts";
import { type AuditConfig, auditOf } from "./audit.ts";
import { type AuthTokenConfig, parseAuthToken, refusalToIssue } from "./auth-token.ts";
import { type BackupConfig, backupNotices, backupsOf } from "./backups.ts";
import { bootstrapOf } from "./bootstrap.ts";
import {
  type Feature,
  type FeatureGates,
  featureGatesProblem,
  featuresOf,
  gatesWithoutEffect,
  parseFeatureGates,
} from "./feature-gates.ts";
import { FLAGS } from "./flags.ts";
import { guardedPodOf } from "./join-flags.ts";
import { type Addresses, addressesOf, localAddressIn, pageHostsOf, reusePortProblem } from "./listen-urls.ts";
import { type LogConfig, logOf } from "./logging.ts";
import { placementOf } from "./placement.ts";
import { rejectIneffectiveTls } from "./protective-settings.ts";
import { asConfigError, ConfigError, isTrue, type Settings, SettingValues } from "./settings.ts";
import { QUOTA_DEFAULT_BYTES, sharedSettingsOf } from "./shared-settings.ts";
import { forbiddenSuites, peerListenProblem, type TlsConfig, tlsOf } from "./tls.ts";
import { type TracingConfig, tracingOf } from "./tracing.ts";

export interface Config extends MemberSettings, StartupSettings, Addresses, BootstrapConfig {
  readonly dataDirectory: string;
  readonly strictReconfigCheck: boolean;
  /** If true, a known lease is renewed without waiting until all committed entries are applied. */
  readonly fastLeaseKeepAlive: boolean;
  readonly raftReadTimeoutMs: number;
  readonly raftWriteTimeoutMs: number;
  readonly maxConcurrentStreams: number;
  /** The limit on client connections. Infinity means that only the file descriptor limit applies. */
  readonly maxClientConnections: number;
  readonly keepaliveMinTimeMs: number;
  readonly keepaliveIntervalMs: number;
  readonly keepaliveTimeoutMs: number;
  /** The TLS settings of the client, HTTP and metrics ports. */
  readonly tls: TlsConfig;
  readonly peerTls: TlsConfig;
  /** The built-in CA, which --address and --join enable. Null if the operator provides the certificates. */
  readonly builtInCa: BuiltInCaConfig | null;
  readonly authToken: AuthTokenConfig;
  /** If set, the member enables authentication with this password for root before it serves clients, unless it is on. */
  readonly rootPassword?: string | undefined;
  /** True if callers of the peer port need no password, even without a certificate. */
  readonly trustsPeerNetwork: boolean;
  /** The bcrypt cost as configured. A value out of range selects bcrypt's default. */
  readonly bcryptCostConfigured: number;
  readonly cors: readonly string[];
  /** The CORS origins that may read and write keys. */
  readonly keyOrigins: readonly string[];
  /** The user whose permissions apply to unauthenticated reads under /kv/. Undefined if there is no such user. */
  readonly anonymousReader?: string | undefined;
  readonly hostWhitelist: readonly string[];
  /** The host names that browsers may use (protection against DNS rebinding). Null allows all. */
  readonly pageHosts: readonly string[] | null;
  readonly extensiveMetrics: boolean;
  /** If true, clients can fetch CPU and heap profiles under /debug/pprof/. */
  readonly servesProfiles: boolean;
  /** If true, the member serves etcd's JSON API and the /kv/ API. */
  readonly servesGateway: boolean;
  /** If true, the member serves the web console, which requires the gateway. */
  readonly servesConsole: boolean;
  readonly features: readonly Feature[];
  readonly log: LogConfig;
  /** The distributed tracing settings, or null if tracing is disabled. */
  readonly tracing: TracingConfig | null;
  /** The audit log's settings, or null if it is off. */
  readonly audit: AuditConfig | null;
  /** The automatic backup settings, or null if this member takes no backups. */
  readonly backups: BackupConfig | null;
  readonly sharedSettings: SharedSettings;
  readonly slowRequestMs: number;
  /** If true, writes to the WAL and the database are fsynced. False only with --unsafe-no-fsync. */
  readonly isSynced: boolean;
  /** If true, other processes may listen on the same ports (SO_REUSEPORT). */
  readonly reusePort: boolean;
  /** The source address of connections to other members. Null lets the operating system choose. */
  readonly peerLocalAddress: string | null;
  /** If true, the gRPC health service reports NOT_SERVING during defragmentation. */
  readonly stopsServingOnDefrag: boolean;
  /** Warnings to log at startup about settings that have no effect. */
  readonly notices: readonly string[];
  /** If true, an etcd data directory is converted in place instead of being rejected. */
  readonly importsEtcd: boolean;
  /** The Kubernetes pod that this member runs in. Null unless --keep-quorum is set. */
  readonly guardedPod: Pod | null;
  /** If true, a starting member compares its key hash with its peers' before it serves clients. */
  readonly initialCorruptCheck: boolean;
  /** The interval at which the leader compares the members' key hashes. 0 disables the check. */
  readonly corruptCheckMs: number;
  /** The interval at which the leader compares the hashes recorded during compaction. 0 disables the check. */
  readonly compactHashCheckMs: number;
}

export type { ClusterMember };

/** Returns the election timeout: a follower that receives nothing from a leader for this long starts an election. */
export function electionMsOf({ electionTicks, heartbeatMs }: Pick<Config, "electionTicks" | "heartbeatMs">): number {
  return electionTicks * heartbeatMs;
}

/** Builds the options of a `Member` from the configuration, the platform, and the token and password providers. */
export function memberOptionsOf(
  config: Config,
  { clock, timers, random, log, recordMemory }: Platform,
  credentials: Pick<MemberOptions, "tokens" | "passwords">,
): MemberOptions {
  return {
    ...config,
    ...credentials,
    tokenIssueError: refusalToIssue(config.authToken),
    trustsCertificateNames: config.tls.usesCommonNames,
    serverVersion: VERSIONS.etcd,
    clock,
    timers,
    random,
    log,
    recordMemory,
  };
}

/** The maximum election timeout. As in etcd, a longer one is treated as a typo. */
const ELECTION_MS_MAX = 50_000;
/** The lease checkpoint interval, the same as in etcd. */
const LEASE_CHECKPOINT_MS = 5 * 60 * 1000;
/** The lower bound on the read and write timeouts of peer connections, whatever the flags specify. */
const RAFT_TIMEOUT_MIN_MS = 5_000;

/**
 * The default interval between database flushes. With etcd's 100 ms the database would fsync ten times a second, and
 * each fsync delays the WAL fsyncs that writes wait for. The WAL is already durable: after a crash, the member
 * reapplies the last second of entries.
 */
const FLUSH_INTERVAL_MS = 1000;

/**
 * Validates the settings and builds the configuration. `fromFile` is true for a configuration file, to which some
 * command-line rules do not apply. `defaultHost` returns the address to advertise if the member listens on all
 * addresses.
 *
 * @throws ConfigError with etcd's message.
 */
export function configOf(
  given: Settings,
  fromFile: boolean,
  defaultHost: (towards?: string) => string | null = () => null,
): Config {
  const { settings, builtInCa } = withAddress(given, defaultHost);
  const values = new SettingValues(settings);
  checkCorruptionIntervals(values);

  const gates = gatesOf(values);
  const name = values.text("name");
  const dataDirectory = values.textOrNull("data-dir") ?? `${name}.etcd`;
  const heartbeatMs = values.number("heartbeat-interval");
  const electionMs = values.number("election-timeout");
  checkTiming(heartbeatMs, electionMs);
  const addresses = addressesOf(values, fromFile, defaultHost);
  const bootstrap = bootstrapOf(values, { name, peerUrls: addresses.advertisePeerUrls });
  const { tls, peerTls } = transportSecurityOf(values, fromFile, addresses);
  rejectIneffectiveTls(given, { ...addresses, tls, peerTls });
  const portProblem = reusePortProblem(process.platform);

  return {
    name,
    dataDirectory,
    walDirectory: values.textOrNull("wal-dir") ?? `${dataDirectory}/member/wal`,
    ...addresses,
    ...bootstrap,
    ...placementOf(values),
    builtInCa,
    tls,
    peerTls: builtInCa === null ? peerTls : { ...peerTls, callersCommonName: OBSERVER_NAME },
    log: logOf(values),
    tracing: tracingOf(values),
    audit: auditOf(values),
    backups: backupsOf(values),
    sharedSettings: sharedSettingsOf(values, builtInCa !== null),
    heartbeatMs,
    snapshotCount: values.positive("snapshot-count", 10_000),
    snapshotCatchupEntries: values.positive("snapshot-catchup-entries", 5_000),
    electionTicks: Math.floor(electionMs / heartbeatMs),
    advanceFirstElection: values.boolean("initial-election-tick-advance"),
    forceNewCluster: values.boolean("force-new-cluster"),
    strictReconfigCheck: values.boolean("strict-reconfig-check"),
    observes: values.boolean("observer"),
    importsEtcd: values.boolean("import-etcd"),
    guardedPod: guardedPodOf(values),
    maxLearners: values.number("max-learners"),
    leaseCheckpointMs: gates.LeaseCheckpoint ? LEASE_CHECKPOINT_MS : null,
    fastLeaseKeepAlive: gates.FastLeaseKeepAlive,
    raftReadTimeoutMs: Math.max(RAFT_TIMEOUT_MIN_MS, values.duration("raft-read-timeout")),
    raftWriteTimeoutMs: Math.max(RAFT_TIMEOUT_MIN_MS, values.duration("raft-write-timeout")),
    preVote: values.boolean("pre-vote"),
    quotaBytes: values.number("quota-backend-bytes") || QUOTA_DEFAULT_BYTES,
    historyLimitBytes: values.number("history-limit-bytes"),
    autoDisarmNoSpace: values.boolean("auto-disarm-nospace"),
    flushIntervalMs: values.positiveDuration("backend-batch-interval", FLUSH_INTERVAL_MS),
    flushOperations: values.positive("backend-batch-limit", 10_000),
    maxTxnOps: values.number("max-txn-ops"),
    maxRequestBytes: values.number("max-request-bytes"),
    // 0 means no limit, as in gRPC-Go.
    maxConcurrentStreams: values.number("max-concurrent-streams") || 2 ** 32 - 1,
    maxClientConnections: values.number("max-client-connections") || Number.POSITIVE_INFINITY,
    keepaliveMinTimeMs: values.duration("grpc-keepalive-min-time"),
    keepaliveIntervalMs: values.duration("grpc-keepalive-interval"),
    keepaliveTimeoutMs: values.duration("grpc-keepalive-timeout"),
    authToken: asConfigError(() => parseAuthToken(values.text("auth-token"), values.number("auth-token-ttl"))),
    bcryptCostConfigured: values.number("bcrypt-cost"),
    cors: values.list("cors"),
    keyOrigins: values.isSet("cors") ? values.list("cors") : [],
    anonymousReader: values.text("anonymous-reader") || undefined,
    hostWhitelist: values.list("host-whitelist"),
    pageHosts: pageHostsOf(values, addresses),
    extensiveMetrics: values.text("metrics") === "extensive",
    servesProfiles: values.boolean("enable-pprof"),
    servesGateway: values.boolean("enable-grpc-gateway"),
    servesConsole: values.boolean("enable-grpc-gateway") && values.boolean("enable-console"),
    features: featuresOf(gates),
    slowRequestMs: values.duration("warning-unary-request-duration"),
    slowApplyMs: values.duration("warning-apply-duration"),
    compactionBatchLimit: values.positive("compaction-batch-limit", 1000),
    compactionSleepMs: values.positiveDuration("compaction-sleep-interval", 10),
    bootstrapDefragBytes: values.number("bootstrap-defrag-threshold-megabytes") * 1024 * 1024,
    initialCorruptCheck: gates.InitialCorruptCheck,
    corruptCheckMs: values.duration("corrupt-check-time"),
    compactHashCheckMs: gates.CompactHashCheck ? values.duration("compact-hash-check-time") : 0,
    autoCompaction: autoCompactionOf(values, builtInCa !== null),
    downgradeCheckMs: values.duration("downgrade-check-time"),
    trustsPeerNetwork: values.boolean("trust-peer-network"),
    reviewsWatches: values.boolean("recheck-watch-permissions"),
    progressNotifyMs: Math.max(100, values.positiveDuration("watch-progress-notify-interval", 600_000)),
    isSynced: !values.boolean("unsafe-no-fsync"),
    reusePort: values.boolean("socket-reuse-port") && portProblem === null,
    peerLocalAddress: gates.SetMemberLocalAddr ? localAddressIn(addresses.advertisePeerUrls) : null,
    stopsServingOnDefrag: gates.StopGRPCServiceOnDefrag,
    grayFailover: gates.GrayFailover,
    prioritisesRevocations: gates.PriorityRequest,
    notices: noticesOf(values, gates, addresses, portProblem),
  };
}

interface TransportSecurity {
  readonly tls: TlsConfig;
  readonly peerTls: TlsConfig;
}

function transportSecurityOf(values: SettingValues, fromFile: boolean, addresses: Addresses): TransportSecurity {
  const { listenPeerUrls, listenClientUrls, listenClientHttpUrls, listenMetricsUrls } = addresses;
  const text = (name: string): string => {
    if (name !== "self-signed-cert-validity") return values.text(name);
    // A --self-signed-cert-validity of 0 selects the default of one year, but only in a configuration file.
    return String(values.number(name) || (fromFile ? 1 : 0));
  };
  const tls = asConfigError(() => tlsOf("client", text, [...listenClientUrls, ...listenClientHttpUrls]));
  const flags = "(--cert-file, --key-file) must be provided for";
  for (const url of [...listenClientUrls, ...listenClientHttpUrls]) {
    if (isTls(url) && tls.keyPair === null) {
      throw new ConfigError(`TLS key/cert ${flags} client url ${url.text} with HTTPS scheme`);
    }
  }
  if (tls.keyPair === null && listenMetricsUrls.some(isTls)) {
    throw new ConfigError(`client TLS key/cert ${flags} metrics secure url`);
  }
  const peerTls = asConfigError(() => tlsOf("peer", text, listenPeerUrls));
  for (const url of listenPeerUrls) {
    const problem = peerListenProblem(url, peerTls);
    if (problem !== null) throw new ConfigError(problem);
  }
  return { tls, peerTls };
}

function gatesOf(values: SettingValues): FeatureGates {
  const gates = asConfigError(() => parseFeatureGates(values.text("feature-gates")));
  const problem = featureGatesProblem(gates);
  if (problem !== null) throw new ConfigError(problem);
  return gates;
}

/** Rejects corruption check intervals that etcd rejects or crashes on. */
function checkCorruptionIntervals(values: SettingValues): void {
  if (values.duration("compact-hash-check-time") <= 0) {
    throw new ConfigError(`--compact-hash-check-time must be >0 (set to ${values.text("compact-hash-check-time")})`);
  }
  if (values.duration("corrupt-check-time") < 0) {
    throw new ConfigError(`--corrupt-check-time must be >=0 (set to ${values.text("corrupt-check-time")})`);
  }
}

function checkTiming(heartbeatMs: number, electionMs: number): void {
  if (heartbeatMs <= 0) throw new ConfigError(`--heartbeat-interval must be >0 (set to ${heartbeatMs}ms)`);
  if (electionMs <= 0) throw new ConfigError(`--election-timeout must be >0 (set to ${electionMs}ms)`);
  if (5 * heartbeatMs > electionMs) {
    throw new ConfigError(
      `--election-timeout[${electionMs}ms] should be at least as 5 times as --heartbeat-interval[${heartbeatMs}ms]`,
    );
  }
  if (electionMs > ELECTION_MS_MAX) {
    throw new ConfigError(
      `--election-timeout[${electionMs}ms] is too long, and should be set less than ${ELECTION_MS_MAX}ms`,
    );
  }
}

/**
 * Returns the startup warnings about settings that are accepted but have no effect. `reusePortProblem`
 * is the reason why SO_REUSEPORT is unavailable, or null if it is available.
 */
function noticesOf(
  values: SettingValues,
  gates: FeatureGates,
  { advertisePeerUrls }: Pick<Addresses, "advertisePeerUrls">,
  reusePortProblem: string | null,
): string[] {
  const notices = backupNotices(values);
  if (values.boolean("socket-reuse-port") && reusePortProblem !== null) {
    notices.push(`--socket-reuse-port has no effect: ${reusePortProblem}`);
  }
  for (const suite of forbiddenSuites(values.list("cipher-suites"))) {
    notices.push(`TLS cipher suite ${suite} is left out: HTTP/2 forbids it (RFC 9113, appendix A)`);
  }
  for (const { name, kind, reason, default: unchanged } of FLAGS) {
    if (reason === null) continue;
    const text = values.text(name);
    const isAsIs = kind === "boolean" ? isTrue(text) === isTrue(unchanged) : text === unchanged;
    if (!isAsIs) notices.push(`--${name} has no effect: ${reason}`);
  }
  if (gates.SetMemberLocalAddr && localAddressIn(advertisePeerUrls) === null) {
    notices.push(
      `feature gate SetMemberLocalAddr has no effect: ${advertisePeerUrls.join(",")} names no address to call from`,
    );
  }
  for (const gate of gatesWithoutEffect(gates)) {
    notices.push(`feature gate ${gate} has no effect: it is a detail of etcd's storage`);
  }
  return notices;
}

const HOUR_MS = 3_600_000;
/** The longest duration that Go, and so etcd, can express. */
const LONGEST_PERIOD_MS = 2 ** 63 / 1e6;
/**
 * The shortest auto-compaction period. The compactor samples the revision ten times per period, and the samples must be
 * at least 1 ms apart.
 */
const LEAST_PERIOD_MS = 10;

/**
 * Returns the auto-compaction settings. A member with --address or --join (`hasOwnAddress`) keeps one day of history
 * unless either auto-compaction flag is set, to any value.
 */
function autoCompactionOf(values: SettingValues, hasOwnAddress: boolean): AutoCompaction {
  const [mode, retention] = ["auto-compaction-mode", "auto-compaction-retention"] as const;
  if (hasOwnAddress && !values.isSet(mode) && !values.isSet(retention))
    return { mode: "recent", retentionMs: 24 * HOUR_MS };
  return parseAutoCompaction(values.text(mode), values.text(retention));
}

/**
 * Parses --auto-compaction-mode and --auto-compaction-retention as etcd does. A bare number means hours in periodic
 * mode and revisions in revision mode. 0 or an empty string disables compaction.
 *
 * @throws ConfigError for an invalid value. Unlike etcd, it also rejects a negative or tiny period, which would make
 * the compactor spin, and a duration in revision mode, which etcd reads as a number of nanoseconds.
 */
export function parseAutoCompaction(mode: string, retention: string): AutoCompaction {
  if (mode === "") throw new ConfigError("undefined auto-compaction-mode");
  if (mode !== "periodic" && mode !== "revision") {
    throw new ConfigError(`unknown auto-compaction-mode ${JSON.stringify(mode)}`);
  }
  if (retention === "") return null;
  const isNumber = /^\+?\d+$/.test(retention);
  if (mode === "revision" && isNumber && Number.isSafeInteger(Number(retention))) {
    return Number(retention) === 0 ? null : { mode, retention: Number(retention) };
  }
  const retentionMs = isNumber ? Number(retention) * HOUR_MS : parseDurationMs(retention);
  if (retentionMs === null || retentionMs > LONGEST_PERIOD_MS) {
    const problem = `time: invalid duration ${JSON.stringify(retention)}`;
    throw new ConfigError(`error parsing CompactionRetention: ${problem}`);
  }
  if (retentionMs === 0) return null;
  if (mode === "revision") {
    throw new ConfigError(
      `--auto-compaction-retention in revision mode is a number of revisions (set to ${JSON.stringify(retention)})`,
    );
  }
  if (retentionMs < LEAST_PERIOD_MS) {
    throw new ConfigError(
      `--auto-compaction-retention must be at least ${LEAST_PERIOD_MS}ms (set to ${JSON.stringify(retention)})`,
    );
  }
  return { mode, retentionMs };
}
