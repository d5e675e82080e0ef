/** Generated from the server's table of flags by write-member-flags.ts: `npm run docs:flags`. */

/** Milliseconds, or a text such as "1m30s". */
export type Duration = number | string;

/**
 * The flags of `quorate serve` as fields. One that is left out has the flag's default. Files and directories may be relative to the
 * process's working directory.
 */
export interface MemberFlags {
  /** IP address or DNS name of this machine. Stands for the URLs below, and for certificates. */
  readonly address?: string | undefined;
  /** Invitation by quorate cluster invite, or names under which all members are found: a,b:2380. */
  readonly join?: string | undefined;
  /** Only serve: follow the members of a running cluster, and never vote. Default: `false`. */
  readonly observer?: boolean | undefined;
  /** With names to join: lets in whoever knows it. At least 16 characters. */
  readonly joinSecret?: string | undefined;
  /** With names to join: machines without data that it takes to begin a cluster. Default: `3`. */
  readonly joinCount?: number | undefined;
  /** With names to join: members leave when their StatefulSet shrinks. Default: `false`. */
  readonly followStatefulSet?: boolean | undefined;
  /** In a StatefulSet: after SIGTERM, serve on while the quorum needs it. Default: `false`. */
  readonly keepQuorum?: boolean | undefined;
  /** More names for the certificate of a member that makes its own. */
  readonly certificateNames?: readonly string[] | undefined;
  /** When members with --address move together: the new addresses of all of them. */
  readonly newAddresses?: readonly string[] | undefined;
  /** Human-readable name for this member. Default: `"default"`. */
  readonly name?: string | undefined;
  /**
   * Directory of all data. Default: a temporary one, which is removed when the member is closed; with `address` or
   * `join`, `<name>.etcd`.
   */
  readonly dataDir?: string | undefined;
  /** Path to a dedicated directory for the log. */
  readonly walDir?: string | undefined;
  /** Convert a data directory of etcd in place. True under the name etcd. Default: `false`. */
  readonly importEtcd?: boolean | undefined;
  /** Entries applied before old ones leave the log. Default: `10000`. */
  readonly snapshotCount?: number | undefined;
  /** Old entries that stay in the log for slow followers. Default: `5000`. */
  readonly snapshotCatchupEntries?: number | undefined;
  /** Milliseconds between heartbeats. Default: `100`. */
  readonly heartbeatInterval?: number | undefined;
  /** Milliseconds without a leader before an election. Default: `1000`. */
  readonly electionTimeout?: number | undefined;
  /** Wait only briefly for a leader after a start. Default: `true`. */
  readonly initialElectionTickAdvance?: boolean | undefined;
  /**
   * URLs to listen on for peers. Default: `["http://127.0.0.1:0"]`, a free port. Members of a cluster of several need
   * fixed ones, which the others know from `initialCluster`.
   */
  readonly listenPeerUrls?: readonly string[] | undefined;
  /**
   * URLs to listen on for clients. Default: `["http://127.0.0.1:0"]`, a free port, so that members never clash,
   * neither with each other nor with an etcd on this machine. `member.clientUrls` tells it; for a fixed one say
   * `["http://127.0.0.1:2379"]`.
   */
  readonly listenClientUrls?: readonly string[] | undefined;
  /** URLs to serve plain HTTP on, apart from gRPC. */
  readonly listenClientHttpUrls?: readonly string[] | undefined;
  /** Extra URLs for metrics and health. */
  readonly listenMetricsUrls?: readonly string[] | undefined;
  /** Most snapshot files to keep. No effect here: snapshots leave no files behind. */
  readonly maxSnapshots?: number | undefined;
  /** Most files of the log to keep. No effect here: the log reuses its files. */
  readonly maxWals?: number | undefined;
  /** Keep the database's pages in memory. No effect here: Node cannot lock memory; turn swap off instead. */
  readonly memoryMlock?: boolean | undefined;
  /** Most bytes of live keys and values; 0: 2 GiB, negative: none. Default: `0`. */
  readonly quotaBackendBytes?: number | undefined;
  /** Most bytes of earlier revisions; 0: as the quota, negative: none. Default: `0`. */
  readonly historyLimitBytes?: number | undefined;
  /** End the alarm NOSPACE by itself when space was freed. Default: `true`. */
  readonly autoDisarmNospace?: boolean | undefined;
  /** Most connections of clients; 0: as many as there are files for. Default: `32768`. */
  readonly maxClientConnections?: number | undefined;
  /** How bbolt keeps its free pages: map or array. No effect here: the database has no pages. */
  readonly backendBboltFreelistType?: string | undefined;
  /** Longest time before applied state is flushed; 0: 1s. Default: `"0s"`. */
  readonly backendBatchInterval?: Duration | undefined;
  /** Most operations before applied state is flushed; 0: 10000. Default: `0`. */
  readonly backendBatchLimit?: number | undefined;
  /** Most operations in a transaction. Default: `128`. */
  readonly maxTxnOps?: number | undefined;
  /** Most bytes in a client request. Default: `1572864`. */
  readonly maxRequestBytes?: number | undefined;
  /** Most calls that one connection may have open. Default: `100000`. */
  readonly maxConcurrentStreams?: number | undefined;
  /** Clients that ping more often are cut off. Default: `"5s"`. */
  readonly grpcKeepaliveMinTime?: Duration | undefined;
  /** Silence after which a client is pinged; 0: never. Default: `"2h0m0s"`. */
  readonly grpcKeepaliveInterval?: Duration | undefined;
  /** Cut a client off that does not answer a ping by then; 0: never ping. Default: `"20s"`. */
  readonly grpcKeepaliveTimeout?: Duration | undefined;
  /** Share ports with other processes (SO_REUSEPORT). Default: `false`. */
  readonly socketReusePort?: boolean | undefined;
  /** Always so: ports in TIME_WAIT can be taken. Default: `false`. */
  readonly socketReuseAddress?: boolean | undefined;
  /** Serve the API as JSON under /v3/, and keys under /kv/. Default: `true`. */
  readonly enableGrpcGateway?: boolean | undefined;
  /** Serve a page to look at the cluster under /ui/; it needs the gateway. Default: `true`. */
  readonly enableConsole?: boolean | undefined;
  /** Read timeout of peer connections, 5s at least. Default: `"5s"`. */
  readonly raftReadTimeout?: Duration | undefined;
  /** Write timeout of peer connections, 5s at least. Default: `"5s"`. */
  readonly raftWriteTimeout?: Duration | undefined;
  /** Features to turn on or off: `A=true,B=false`. */
  readonly featureGates?: string | undefined;
  /** URLs that other members use. Default: those that the member listens on. */
  readonly initialAdvertisePeerUrls?: readonly string[] | undefined;
  /** Members of a new cluster: name=url,name2=url2. */
  readonly initialCluster?: string | undefined;
  /** new, or existing to join a cluster that runs. Default: `"new"`. */
  readonly initialClusterState?: "new" | "existing" | undefined;
  /** Sets clusters with the same URLs apart. Default: `"etcd-cluster"`. */
  readonly initialClusterToken?: string | undefined;
  /** URLs that clients use. Default: those that the member listens on. */
  readonly advertiseClientUrls?: readonly string[] | undefined;
  /** Names the cluster in v3 discovery. */
  readonly discoveryToken?: string | undefined;
  /** Endpoints of another cluster, for v3 discovery. */
  readonly discoveryEndpoints?: readonly string[] | undefined;
  /** Time to connect to a discovery endpoint. Default: `"2s"`. */
  readonly discoveryDialTimeout?: Duration | undefined;
  /** Time for an answer of v3 discovery. Default: `"5s"`. */
  readonly discoveryRequestTimeout?: Duration | undefined;
  /** Idle time before a discovery endpoint is pinged. Default: `"2s"`. */
  readonly discoveryKeepaliveTime?: Duration | undefined;
  /** Time for the answer to such a ping. Default: `"6s"`. */
  readonly discoveryKeepaliveTimeout?: Duration | undefined;
  /** No TLS to endpoints without a scheme. Default: `true`. */
  readonly discoveryInsecureTransport?: boolean | undefined;
  /** Accept any certificate of an endpoint. Default: `false`. */
  readonly discoveryInsecureSkipTlsVerify?: boolean | undefined;
  /** Certificate shown to discovery endpoints. */
  readonly discoveryCert?: string | undefined;
  /** Key of that certificate. */
  readonly discoveryKey?: string | undefined;
  /** CA of discovery endpoints. */
  readonly discoveryCacert?: string | undefined;
  /** User of the discovery cluster. */
  readonly discoveryUser?: string | undefined;
  /** Password of that user. */
  readonly discoveryPassword?: string | undefined;
  /** If discovery fails; exit is all there is. Default: `"exit"`. */
  readonly discoveryFallback?: string | undefined;
  /** DNS domain for SRV bootstrap. */
  readonly discoverySrv?: string | undefined;
  /** Suffix of the SRV service name. */
  readonly discoverySrvName?: string | undefined;
  /** Refuse membership changes that risk quorum. Default: `true`. */
  readonly strictReconfigCheck?: boolean | undefined;
  /** Ask before an election whether it could be won. Default: `true`. */
  readonly preVote?: boolean | undefined;
  /**
   * What to keep: 10h, 30m, 5 (hours), 1000; 0: all. With --address or --join: a day, unless given. Default: `"0"`.
   */
  readonly autoCompactionRetention?: string | undefined;
  /** periodic (keep a time) or revision (keep a number). Default: `"periodic"`. */
  readonly autoCompactionMode?: "periodic" | "revision" | undefined;
  /** What becomes of data of the v2 API. No effect here: there is no v2 store. */
  readonly v2Deprecation?: string | undefined;
  /** TLS certificate of the client port. */
  readonly certFile?: string | undefined;
  /** TLS key of the client port. */
  readonly keyFile?: string | undefined;
  /**
   * Certificate that the server shows when it dials its own client port. No effect here: the server never dials its
   * own port.
   */
  readonly clientCertFile?: string | undefined;
  /** Key of that certificate. No effect here: the server never dials its own port. */
  readonly clientKeyFile?: string | undefined;
  /** Require certificates, which name the user. Default: `false`. */
  readonly clientCertAuth?: boolean | undefined;
  /** CA of client certificates; alone it makes them mandatory. */
  readonly trustedCaFile?: string | undefined;
  /** Client certificates that are revoked. */
  readonly clientCrlFile?: string | undefined;
  /** Names a client certificate must match. */
  readonly clientCertAllowedHostname?: readonly string[] | undefined;
  /** Self-signed client-port certificate. Default: `false`. */
  readonly autoTls?: boolean | undefined;
  /** TLS certificate of the peer port. */
  readonly peerCertFile?: string | undefined;
  /** TLS key of the peer port. */
  readonly peerKeyFile?: string | undefined;
  /** Certificate used when dialling peers. */
  readonly peerClientCertFile?: string | undefined;
  /** Key used when dialling peers. */
  readonly peerClientKeyFile?: string | undefined;
  /** Require peer certificates. Default: `false`. */
  readonly peerClientCertAuth?: boolean | undefined;
  /** CA of peer certificates. */
  readonly peerTrustedCaFile?: string | undefined;
  /** Self-signed peer-port certificate. Default: `false`. */
  readonly peerAutoTls?: boolean | undefined;
  /** Peer certificates that are revoked. */
  readonly peerCrlFile?: string | undefined;
  /** Common names a peer certificate must have. */
  readonly peerCertAllowedCn?: readonly string[] | undefined;
  /** Names a peer certificate must match. */
  readonly peerCertAllowedHostname?: readonly string[] | undefined;
  /** Accept peer certificates that do not name the address they come from. Default: `false`. */
  readonly peerSkipClientSanVerification?: boolean | undefined;
  /** Years an auto-tls certificate is valid. Default: `1`. */
  readonly selfSignedCertValidity?: number | undefined;
  /** Cipher suites of TLS 1.2, IANA's names. */
  readonly cipherSuites?: readonly string[] | undefined;
  /** TLS1.2 or TLS1.3. Default: `"TLS1.2"`. */
  readonly tlsMinVersion?: "TLS1.2" | "TLS1.3" | undefined;
  /** TLS1.2, TLS1.3 or empty. */
  readonly tlsMaxVersion?: "TLS1.2" | "TLS1.3" | undefined;
  /** Origins of web pages that may ask; *: all. Unless it is set, none may read or write keys. Default: `["*"]`. */
  readonly cors?: readonly string[] | undefined;
  /**
   * Host names that plain HTTP may ask for; *: all. Unless it is set, a member on loopback refuses web pages under
   * foreign names. Default: `["*"]`.
   */
  readonly hostWhitelist?: readonly string[] | undefined;
  /** End watches whose user may no longer read the keys, as those under /kv/ always do. Default: `false`. */
  readonly recheckWatchPermissions?: boolean | undefined;
  /** User in whose name requests without credentials read keys under /kv/ at this member; none if empty. */
  readonly anonymousReader?: string | undefined;
  /** Token kind: simple, jwt,OPTION=VALUE,..., or nothing. Default: `"simple"`. */
  readonly authToken?: string | undefined;
  /** Cost of password hashes, 4 to 31. Default: `10`. */
  readonly bcryptCost?: number | undefined;
  /** Seconds a simple token lives unused. Default: `300`. */
  readonly authTokenTtl?: number | undefined;
  /** Serve profiles to clients under /debug/pprof/. Default: `false`. */
  readonly enablePprof?: boolean | undefined;
  /** basic or extensive. Default: `"basic"`. */
  readonly metrics?: "basic" | "extensive" | undefined;
  /** Send traces of requests to an OpenTelemetry collector. Default: `false`. */
  readonly enableDistributedTracing?: boolean | undefined;
  /** Address at which the collector takes OTLP by gRPC. Default: `"localhost:4317"`. */
  readonly distributedTracingAddress?: string | undefined;
  /** Name of the cluster in traces. Default: `"etcd"`. */
  readonly distributedTracingServiceName?: string | undefined;
  /** Name of this member in traces; none if empty. */
  readonly distributedTracingInstanceId?: string | undefined;
  /** How many of a million requests are traced that belong to no trace yet. Default: `0`. */
  readonly distributedTracingSamplingRate?: number | undefined;
  /** Only zap's line format. Default: `"zap"`. */
  readonly logger?: string | undefined;
  /** default, stderr, stdout, systemd/journal or file paths. Default: none, the member writes nothing. */
  readonly logOutputs?: readonly string[] | undefined;
  /** debug, info, warn, error, panic or fatal. Default: `"info"`. */
  readonly logLevel?: "debug" | "info" | "warn" | "error" | "panic" | "fatal" | undefined;
  /** json or console. Default: `"json"`. */
  readonly logFormat?: "json" | "console" | undefined;
  /** Begin a new log file before one grows too large. Default: `false`. */
  readonly enableLogRotation?: boolean | undefined;
  /** When to do so and which old files to keep, as JSON; see `quorate serve --help`. */
  readonly logRotationConfigJson?: string | undefined;
  /** Slower calls are logged. Default: `"300ms"`. */
  readonly warningUnaryRequestDuration?: Duration | undefined;
  /** Make backups, in this folder or at s3://BUCKET/PREFIX (with the AWS_* variables). */
  readonly backupTo?: string | undefined;
  /** Time between backups, such as 15m or 1d. Default: `"1h"`. */
  readonly backupEvery?: string | undefined;
  /** Keep all backups of the first span, then one per unit: 30d is one a day. Default: `"24h,30d"`. */
  readonly backupKeep?: string | undefined;
  /** Time between corruption checks; 0: off. Default: `"0s"`. */
  readonly corruptCheckTime?: Duration | undefined;
  /** Time between checks, with the gate CompactHashCheck. Default: `"1m0s"`. */
  readonly compactHashCheckTime?: Duration | undefined;
  /** Records gone through in one slice of a compaction while little is written; 0: 1000. Default: `0`. */
  readonly compactionBatchLimit?: number | undefined;
  /** Pause between slices of a compaction while little is written; 0: 10ms. Default: `"0s"`. */
  readonly compactionSleepInterval?: Duration | undefined;
  /** Time between progress notifications; 0: 10m. Default: `"0s"`. */
  readonly watchProgressNotifyInterval?: Duration | undefined;
  /** Slower applies are logged. Default: `"100ms"`. */
  readonly warningApplyDuration?: Duration | undefined;
  /** Defragment at a start that can free so much; 0: never. Default: `0`. */
  readonly bootstrapDefragThresholdMegabytes?: number | undefined;
  /** Most learners in the cluster; must be the same everywhere. Default: `1`. */
  readonly maxLearners?: number | undefined;
  /** Time between checks whether a downgrade is done; 0: never. Default: `"5s"`. */
  readonly downgradeCheckTime?: Duration | undefined;
  /** Keep the data, and make a cluster of this member alone. Default: `false`. */
  readonly forceNewCluster?: boolean | undefined;
  /** Sync nothing: a crash of the machine loses data. Default: `false`. */
  readonly unsafeNoFsync?: boolean | undefined;
  /** Common names of clients. */
  readonly clientCertAllowedCn?: readonly string[] | undefined;
}
