/** Generated from the server's table of flags by write-member-flags.ts: `npm run docs:flags`. */

/** Milliseconds, or a text such as "1m30s". */
export type Duration = number | string;

/**
 * The flags of `quorate serve` as fields. One that is left out has the flag's default. Files and directories may be relative to the
 * process's working directory.
 */
export interface MemberFlags {
  /** IP address or DNS name of this host. Sets the URLs below and enables TLS with the built-in CA. */
  readonly address?: string | undefined;
  /** Join token from quorate cluster invite, or host names that resolve to all members: a,b:2380. */
  readonly join?: string | undefined;
  /** Run as a read replica: replicate from a running cluster and serve clients, but never vote. Default: `false`. */
  readonly observer?: boolean | undefined;
  /** With host names in --join: shared secret that admits a member. At least 16 characters. */
  readonly joinSecret?: string | undefined;
  /** With host names in --join: number of hosts without data needed to bootstrap a cluster. Default: `3`. */
  readonly joinCount?: number | undefined;
  /** With host names in --join: members leave when their StatefulSet is scaled down. Default: `false`. */
  readonly followStatefulSet?: boolean | undefined;
  /** In a StatefulSet: after SIGTERM, keep serving while the quorum needs this member. Default: `false`. */
  readonly keepQuorum?: boolean | undefined;
  /** Additional names (SANs) for the certificate that the built-in CA issues to this member. */
  readonly certificateNames?: readonly string[] | undefined;
  /** The new addresses of all members, when members with --address change address together. */
  readonly newAddresses?: readonly string[] | undefined;
  /** Human-readable name for this member. Default: `"default"`. */
  readonly name?: string | undefined;
  /**
   * Directory of all data. Default: a temporary one, which is removed when the member is closed; with `address` or
   * `join`, `<name>.etcd`.
   */
  readonly dataDir?: string | undefined;
  /** Path to a dedicated directory for the write-ahead log (WAL). */
  readonly walDir?: string | undefined;
  /** Convert an etcd data directory in place. Defaults to true when invoked as etcd. Default: `false`. */
  readonly importEtcd?: boolean | undefined;
  /** Number of applied entries that triggers a snapshot and truncates the Raft log. Default: `10000`. */
  readonly snapshotCount?: number | undefined;
  /** Number of entries kept in the Raft log after a snapshot, for slow followers. Default: `5000`. */
  readonly snapshotCatchupEntries?: number | undefined;
  /** Milliseconds between heartbeats. Default: `100`. */
  readonly heartbeatInterval?: number | undefined;
  /** Milliseconds without a leader before an election. Default: `1000`. */
  readonly electionTimeout?: number | undefined;
  /** Shorten the first election timeout after startup. Default: `true`. */
  readonly initialElectionTickAdvance?: boolean | undefined;
  /** Leadership moves to the healthy voter with the highest priority, 0 to 1000. Default: `0`. */
  readonly leaderPriority?: number | undefined;
  /** This member's site, rack or availability zone, for quorate cluster status. */
  readonly zone?: string | undefined;
  /**
   * URLs to listen on for peers. Default: `["http://127.0.0.1:0"]`, a free port. The members of a larger cluster need
   * fixed ports, which the other members know from `initialCluster`.
   */
  readonly listenPeerUrls?: readonly string[] | undefined;
  /**
   * URLs to listen on for clients. Default: `["http://127.0.0.1:0"]`, a free port, so that members never clash,
   * neither with each other nor with an etcd on this machine. `member.clientUrls` has the actual URL; for a fixed
   * port, pass `["http://127.0.0.1:2379"]`.
   */
  readonly listenClientUrls?: readonly string[] | undefined;
  /** URLs to listen on for HTTP clients, separately from gRPC. */
  readonly listenClientHttpUrls?: readonly string[] | undefined;
  /** Extra URLs for metrics and health. */
  readonly listenMetricsUrls?: readonly string[] | undefined;
  /** Maximum number of snapshot files to keep. No effect here: snapshots leave no files behind. */
  readonly maxSnapshots?: number | undefined;
  /** Maximum number of WAL files to keep. No effect here: the WAL reuses its files. */
  readonly maxWals?: number | undefined;
  /** Keep the database's pages in memory. No effect here: Node cannot lock memory; turn swap off instead. */
  readonly memoryMlock?: boolean | undefined;
  /** Storage quota for live keys and values, in bytes; 0: 2 GiB, negative: none. Default: `0`. */
  readonly quotaBackendBytes?: number | undefined;
  /** Size limit for old revisions, in bytes; 0: same as the quota, negative: none. Default: `0`. */
  readonly historyLimitBytes?: number | undefined;
  /** Disarm the NOSPACE alarm automatically once space has been freed. Default: `true`. */
  readonly autoDisarmNospace?: boolean | undefined;
  /** Maximum number of client connections; 0: limited only by file descriptors. Default: `32768`. */
  readonly maxClientConnections?: number | undefined;
  /** How bbolt keeps its free pages: map or array. No effect here: the database has no pages. */
  readonly backendBboltFreelistType?: string | undefined;
  /** Maximum time before applied state is flushed; 0: 1s. Default: `"0s"`. */
  readonly backendBatchInterval?: Duration | undefined;
  /** Maximum number of operations before applied state is flushed; 0: 10000. Default: `0`. */
  readonly backendBatchLimit?: number | undefined;
  /** Maximum number of operations in a transaction. Default: `128`. */
  readonly maxTxnOps?: number | undefined;
  /** Maximum size of a client request, in bytes. Default: `1572864`. */
  readonly maxRequestBytes?: number | undefined;
  /** Maximum number of concurrent calls on one connection. Default: `100000`. */
  readonly maxConcurrentStreams?: number | undefined;
  /** Minimum interval between a client's pings; clients that ping more often are disconnected. Default: `"5s"`. */
  readonly grpcKeepaliveMinTime?: Duration | undefined;
  /** Idle time after which a client is pinged; 0: never. Default: `"2h0m0s"`. */
  readonly grpcKeepaliveInterval?: Duration | undefined;
  /** Disconnect a client that does not respond to a ping within this time; 0: never ping. Default: `"20s"`. */
  readonly grpcKeepaliveTimeout?: Duration | undefined;
  /** Share ports with other processes (SO_REUSEPORT). Default: `false`. */
  readonly socketReusePort?: boolean | undefined;
  /** Always enabled: ports in TIME_WAIT can be bound (SO_REUSEADDR). Default: `false`. */
  readonly socketReuseAddress?: boolean | undefined;
  /** Serve the API as JSON under /v3/, and keys under /kv/. Default: `true`. */
  readonly enableGrpcGateway?: boolean | undefined;
  /** Serve the web console under /ui/; requires --enable-grpc-gateway. Default: `true`. */
  readonly enableConsole?: boolean | undefined;
  /** Read timeout of peer connections, 5s at least. Default: `"5s"`. */
  readonly raftReadTimeout?: Duration | undefined;
  /** Write timeout of peer connections, 5s at least. Default: `"5s"`. */
  readonly raftWriteTimeout?: Duration | undefined;
  /** Features to turn on or off: `A=true,B=false`. */
  readonly featureGates?: string | undefined;
  /** URLs that other members use. Default: the URLs that the member listens on. */
  readonly initialAdvertisePeerUrls?: readonly string[] | undefined;
  /** Members of a new cluster: name=url,name2=url2. */
  readonly initialCluster?: string | undefined;
  /** new, or existing to join a running cluster. Default: `"new"`. */
  readonly initialClusterState?: "new" | "existing" | undefined;
  /** Distinguishes clusters that have the same URLs. Default: `"etcd-cluster"`. */
  readonly initialClusterToken?: string | undefined;
  /** URLs that clients use. Default: the URLs that the member listens on. */
  readonly advertiseClientUrls?: readonly string[] | undefined;
  /** Names the cluster in v3 discovery. */
  readonly discoveryToken?: string | undefined;
  /** Endpoints of another cluster, for v3 discovery. */
  readonly discoveryEndpoints?: readonly string[] | undefined;
  /** Timeout for connecting to a discovery endpoint. Default: `"2s"`. */
  readonly discoveryDialTimeout?: Duration | undefined;
  /** Timeout for a v3 discovery request. Default: `"5s"`. */
  readonly discoveryRequestTimeout?: Duration | undefined;
  /** Idle time before a discovery endpoint is pinged. Default: `"2s"`. */
  readonly discoveryKeepaliveTime?: Duration | undefined;
  /** Timeout for the response to a keepalive ping to a discovery endpoint. Default: `"6s"`. */
  readonly discoveryKeepaliveTimeout?: Duration | undefined;
  /** No TLS to endpoints without a scheme. Default: `true`. */
  readonly discoveryInsecureTransport?: boolean | undefined;
  /** Accept any certificate of an endpoint. Default: `false`. */
  readonly discoveryInsecureSkipTlsVerify?: boolean | undefined;
  /** Client certificate for discovery endpoints. */
  readonly discoveryCert?: string | undefined;
  /** Private key for --discovery-cert. */
  readonly discoveryKey?: string | undefined;
  /** CA of discovery endpoints. */
  readonly discoveryCacert?: string | undefined;
  /** User of the discovery cluster. */
  readonly discoveryUser?: string | undefined;
  /** Password for --discovery-user. */
  readonly discoveryPassword?: string | undefined;
  /** What to do if discovery fails. No effect here: the member always exits. */
  readonly discoveryFallback?: string | undefined;
  /** DNS domain for SRV bootstrap. */
  readonly discoverySrv?: string | undefined;
  /** Suffix of the SRV service name. */
  readonly discoverySrvName?: string | undefined;
  /** Reject membership changes that risk quorum loss. Default: `true`. */
  readonly strictReconfigCheck?: boolean | undefined;
  /** Enable Raft pre-vote: check that an election can be won before starting it. Default: `true`. */
  readonly preVote?: boolean | undefined;
  /**
   * History to keep: 10h, 30m, 5 (hours), 1000 (revisions); 0: all. With --address or --join the default is a day.
   * Default: `"0"`.
   */
  readonly autoCompactionRetention?: string | undefined;
  /** periodic (retention is a duration) or revision (retention is a number of revisions). Default: `"periodic"`. */
  readonly autoCompactionMode?: "periodic" | "revision" | undefined;
  /** Deprecation stage of the v2 store. No effect here: there is no v2 store. */
  readonly v2Deprecation?: string | undefined;
  /** TLS certificate of the client port. */
  readonly certFile?: string | undefined;
  /** TLS key of the client port. */
  readonly keyFile?: string | undefined;
  /**
   * Certificate that the server presents when it dials its own client port. No effect here: the server never dials its
   * own port.
   */
  readonly clientCertFile?: string | undefined;
  /** Private key for --client-cert-file. No effect here: the server never dials its own port. */
  readonly clientKeyFile?: string | undefined;
  /** Require client certificates (mTLS), and use their common name as the user. Default: `false`. */
  readonly clientCertAuth?: boolean | undefined;
  /** CA of client certificates; setting it makes them mandatory. */
  readonly trustedCaFile?: string | undefined;
  /** Revocation list (CRL) for client certificates. */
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
  /** Revocation list (CRL) for peer certificates. */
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
  /** Allowed CORS origins; *: all. Unless it is set, no other origin may read or write keys. Default: `["*"]`. */
  readonly cors?: readonly string[] | undefined;
  /**
   * Allowed Host headers on plaintext HTTP; *: all. Unless it is set, a member rejects browsers that use unknown
   * names. Default: `["*"]`.
   */
  readonly hostWhitelist?: readonly string[] | undefined;
  /**
   * With --address or --join, serve every local user at http://127.0.0.1:2379, without a certificate. Default:
   * `false`.
   */
  readonly openLoopbackPort?: boolean | undefined;
  /**
   * Let callers of a peer port without mTLS replicate and download the database without root's password. Default:
   * `false`.
   */
  readonly trustPeerNetwork?: boolean | undefined;
  /**
   * Cancel watches whose user has lost read permission. With false, those over gRPC and the JSON API continue.
   * Default: `true`.
   */
  readonly recheckWatchPermissions?: boolean | undefined;
  /** User as whom unauthenticated requests read keys under /kv/ on this member; none if empty. */
  readonly anonymousReader?: string | undefined;
  /** Auth token type: simple, jwt,OPTION=VALUE,..., or empty for none. Default: `"simple"`. */
  readonly authToken?: string | undefined;
  /** Cost of password hashes, 4 to 31. Default: `10`. */
  readonly bcryptCost?: number | undefined;
  /** Seconds after which an unused simple token expires. Default: `300`. */
  readonly authTokenTtl?: number | undefined;
  /** Serve profiles to clients under /debug/pprof/. Default: `false`. */
  readonly enablePprof?: boolean | undefined;
  /** basic or extensive. Default: `"basic"`. */
  readonly metrics?: "basic" | "extensive" | undefined;
  /** Send traces of requests to an OpenTelemetry collector. Default: `false`. */
  readonly enableDistributedTracing?: boolean | undefined;
  /** Address of the collector, which must accept OTLP over gRPC. Default: `"localhost:4317"`. */
  readonly distributedTracingAddress?: string | undefined;
  /** Name of the cluster in traces. Default: `"etcd"`. */
  readonly distributedTracingServiceName?: string | undefined;
  /** Name of this member in traces; none if empty. */
  readonly distributedTracingInstanceId?: string | undefined;
  /** Requests sampled per million, among those that are not already part of a trace. Default: `0`. */
  readonly distributedTracingSamplingRate?: number | undefined;
  /** zap or capnslog. No effect here: the log always has zap's format. */
  readonly logger?: string | undefined;
  /** default, stderr, stdout, systemd/journal or file paths. Default: none, the member writes nothing. */
  readonly logOutputs?: readonly string[] | undefined;
  /** debug, info, warn, error, panic or fatal. Default: `"info"`. */
  readonly logLevel?: "debug" | "info" | "warn" | "error" | "panic" | "fatal" | undefined;
  /** json or console. Default: `"json"`. */
  readonly logFormat?: "json" | "console" | undefined;
  /** Rotate the log file by size. Default: `false`. */
  readonly enableLogRotation?: boolean | undefined;
  /** When to do so and which old files to keep, as JSON; see `quorate serve --help`. */
  readonly logRotationConfigJson?: string | undefined;
  /** Slower calls are logged. Default: `"300ms"`. */
  readonly warningUnaryRequestDuration?: Duration | undefined;
  /** Append a JSON line for each write, admin request, login and denial to this file, or to stdout. */
  readonly auditLog?: string | undefined;
  /** Also log every read to the audit log. Default: `false`. */
  readonly auditLogReads?: boolean | undefined;
  /** Also log the reads that overlap these key prefixes to the audit log. */
  readonly auditLogReadPrefixes?: readonly string[] | undefined;
  /** Refuse requests while their audit lines cannot be written. Default: `false`. */
  readonly auditLogRequired?: boolean | undefined;
  /** Take automatic backups to this directory or to s3://BUCKET/PREFIX (configured by AWS_* environment variables). */
  readonly backupTo?: string | undefined;
  /** Time between backups, such as 15m or 1d. Default: `"1h"`. */
  readonly backupEvery?: string | undefined;
  /**
   * Backup retention: keep all backups of the first span, then one per unit; 30d is one a day. Default: `"24h,30d"`.
   */
  readonly backupKeep?: string | undefined;
  /** Also store what has changed, at this interval, so that any moment can be restored. Without a value: 10s. */
  readonly backupContinuous?: string | undefined;
  /** Encrypt backups to these age public keys (age1...). May be repeated. */
  readonly backupEncryptTo?: readonly string[] | undefined;
  /** Encrypted backups carry the built-in CA with its key, so that a restore keeps the clients. Default: `true`. */
  readonly backupCa?: boolean | undefined;
  /** Server-side encryption to request from S3: AES256, aws:kms or aws:kms:dsse. */
  readonly backupS3Sse?: string | undefined;
  /** The KMS key for server-side encryption: an ID, ARN or alias. Implies aws:kms. */
  readonly backupS3SseKmsKeyId?: string | undefined;
  /** Time between corruption checks; 0: off. Default: `"0s"`. */
  readonly corruptCheckTime?: Duration | undefined;
  /** Time between checks, with the gate CompactHashCheck. Default: `"1m0s"`. */
  readonly compactHashCheckTime?: Duration | undefined;
  /** Records processed per compaction batch under low write load; 0: 1000. Default: `0`. */
  readonly compactionBatchLimit?: number | undefined;
  /** Pause between compaction batches under low write load; 0: 10ms. Default: `"0s"`. */
  readonly compactionSleepInterval?: Duration | undefined;
  /** Time between progress notifications; 0: 10m. Default: `"0s"`. */
  readonly watchProgressNotifyInterval?: Duration | undefined;
  /** Slower applies are logged. Default: `"100ms"`. */
  readonly warningApplyDuration?: Duration | undefined;
  /** Defragment at startup if that frees at least this many megabytes; 0: never. Default: `0`. */
  readonly bootstrapDefragThresholdMegabytes?: number | undefined;
  /** Maximum number of learners in the cluster; must be the same on all members. Default: `1`. */
  readonly maxLearners?: number | undefined;
  /** Time between checks whether a downgrade is done; 0: never. Default: `"5s"`. */
  readonly downgradeCheckTime?: Duration | undefined;
  /** Keep the data, and create a new single-member cluster. Default: `false`. */
  readonly forceNewCluster?: boolean | undefined;
  /** Disable fsync: a host crash loses data. Default: `false`. */
  readonly unsafeNoFsync?: boolean | undefined;
  /** Common names of clients. */
  readonly clientCertAllowedCn?: readonly string[] | undefined;
}
