import assert from "node:assert/strict";
import { test } from "node:test";
import { DEFAULT_SETTINGS, type MachineSettings } from "../../../member/src/testing/simulated-machine.ts";
import { settingsOfFile } from "../testing/config-file-settings.ts";
import { configOf, parseAutoCompaction } from "./config.ts";
import { addressInSameSubnet, interfaceTowards } from "./listen-urls.ts";
import { parseArguments, parseEnvironment } from "./read-config.ts";
import { ConfigError, HelpRequested, UsageError } from "./settings.ts";

const configFrom = (...args: string[]) => configOf(parseArguments(args), false);

test("the defaults are etcd's", () => {
  const config = configFrom();
  assert.equal(config.name, "default");
  assert.equal(config.dataDirectory, "default.etcd");
  assert.equal(config.walDirectory, "default.etcd/member/wal");
  assert.equal(config.electionTicks, 10);
  assert.deepEqual(config.initialCluster, [{ name: "default", peerUrls: ["http://localhost:2380"] }]);
  assert.equal(config.maxRequestBytes, 1572864);
  assert.equal(config.progressNotifyMs, 600_000);
});

test("a connection's streams have a limit unless the flag is 0", () => {
  assert.equal(configFrom().maxConcurrentStreams, 100_000);
  for (const [given, limit] of [
    ["7", 7],
    ["4294967295", 2 ** 32 - 1],
    ["0", 2 ** 32 - 1],
  ] as const) {
    assert.equal(configFrom(`--max-concurrent-streams=${given}`).maxConcurrentStreams, limit);
  }
});

test("0 and negative values select the default for limits that must be at least 1", () => {
  for (const limit of ["0", "-5"]) {
    const config = configFrom(`--compaction-batch-limit=${limit}`, `--backend-batch-limit=${limit}`);
    assert.deepEqual([config.compactionBatchLimit, config.flushOperations], [1000, 10_000]);
  }
});

test("one dash or two, = or the next argument, and the last of several wins", () => {
  const config = configFrom("-name", "a", "--name=b", "--data-dir", "d", "-pre-vote=false", "--max-txn-ops=7");
  assert.equal(config.name, "b");
  assert.equal(config.dataDirectory, "d");
  assert.equal(config.preVote, false);
  assert.equal(config.maxTxnOps, 7);
});

test("numbers are parsed as in Go", () => {
  const quota = (text: string) => configFrom(`--quota-backend-bytes=${text}`).quotaBytes;
  const table: [string, number][] = [
    ["1_000", 1000],
    ["-0x_fF", -255],
    ["+0b11", 3],
    ["010", 8],
    ["0o17", 15],
    ["0_1", 1],
    // 0 asks for the default, as in etcd.
    ["0", 2 * 1024 ** 3],
  ];
  for (const [text, value] of table) assert.equal(quota(text), value, text);
  for (const text of ["", "08", "1__0", "1_", "_1", "0x", "1e3", "--1", "0b2", "0-1"])
    assert.throws(() => quota(text), UsageError);
  assert.throws(() => configFrom("--max-txn-ops=+7"), UsageError);
});

test("a boolean takes its value only after =", () => {
  assert.throws(() => parseArguments(["--pre-vote", "false"]), new ConfigError('"false" is not a valid flag'));
});

test("bad syntax is a usage error with Go's message", () => {
  const table: [string[], string][] = [
    [["--nope"], "flag provided but not defined: -nope"],
    [["--a", "1", "--name=n", "--b=2"], "flag provided but not defined: -a\nflag provided but not defined: -b"],
    [["--name"], "flag needs an argument: -name"],
    [["--max-txn-ops=many"], 'invalid value "many" for flag -max-txn-ops: parse error'],
    [
      ["--max-txn-ops=99999999999999999999"],
      'invalid value "99999999999999999999" for flag -max-txn-ops: value out of range',
    ],
    [["--grpc-keepalive-min-time=5"], 'invalid value "5" for flag -grpc-keepalive-min-time: parse error'],
    [["--pre-vote=maybe"], 'invalid boolean value "maybe" for -pre-vote: parse error'],
    [["--initial-cluster-state=old"], 'invalid value "old" for flag -initial-cluster-state: invalid value'],
    [["--v2-deprecation=soon"], 'invalid value "soon" for flag -v2-deprecation: invalid value "soon"'],
    [["--v2-deprecation=gone,,"], 'invalid value "gone,," for flag -v2-deprecation: invalid value ""'],
    [["--discovery-fallback=exitt"], 'invalid value "exitt" for flag -discovery-fallback: invalid value'],
    [
      ["--listen-client-urls=ftp://a:1"],
      'invalid value "ftp://a:1" for flag -listen-client-urls: URL scheme must be http, https, unix, or unixs: ftp://a:1',
    ],
  ];
  for (const [args, message] of table) assert.throws(() => parseArguments(args), new UsageError(message));
  assert.throws(() => parseArguments(["-h"]), HelpRequested);
});

test("conflicting flags are rejected with etcd's messages", () => {
  const table: [string[], string][] = [
    [["stray"], '"stray" is not a valid flag'],
    [
      ["--listen-client-urls=http://127.0.0.1:1"],
      "--advertise-client-urls is required when --listen-client-urls is set explicitly",
    ],
    [["--heartbeat-interval=0"], "--heartbeat-interval must be >0 (set to 0ms)"],
    [
      ["--heartbeat-interval=100", "--election-timeout=400"],
      "--election-timeout[400ms] should be at least as 5 times as --heartbeat-interval[100ms]",
    ],
    [["--election-timeout=50001"], "--election-timeout[50001ms] is too long, and should be set less than 50000ms"],
    [["--listen-peer-urls=http://example.com:1"], "expected IP in URL for binding (http://example.com:1)"],
    [["--cert-file=c"], "KeyFile and CertFile must both be present[key: , cert: c]"],
    [
      ["--listen-client-urls=https://127.0.0.1:1", "--advertise-client-urls=https://127.0.0.1:1"],
      "TLS key/cert (--cert-file, --key-file) must be provided for client url https://127.0.0.1:1 with HTTPS scheme",
    ],
    [["--logger=glog"], 'unknown logger option "glog"'],
  ];
  for (const [args, message] of table) assert.throws(() => configFrom(...args), new ConfigError(message));
});

test("environment variables set flags that the command line omits, and must not duplicate the others", () => {
  const given = parseArguments(["--name=a"]);
  const found = parseEnvironment(
    { ETCD_DATA_DIR: "/d", ETCD_NAME: "b", ETCD_MAX_TXN_OPS: "", ETCD_WHO: "?", PATH: "x" },
    given,
  );
  assert.equal(found.settings.get("data-dir"), "/d");
  assert.deepEqual(found.recognized, ["ETCD_DATA_DIR"]);
  assert.deepEqual(found.unrecognized, ["ETCD_WHO"]);
  assert.equal(found.shadowed, "ETCD_NAME");
  assert.equal(parseEnvironment({ ETCD_NAME: "a" }, given).shadowed, null, "the same value is no conflict");
  for (const [flag, variable, same, other] of [
    ["--corrupt-check-time=1m0s", "ETCD_CORRUPT_CHECK_TIME", "60s", "61s"],
    ["--max-txn-ops=1000", "ETCD_MAX_TXN_OPS", '"1_000"', "100"],
    ["--pre-vote=false", "ETCD_PRE_VOTE", "0", "1"],
    ["--auth-token=jwt,x=1", "ETCD_AUTH_TOKEN", "jwt,x=1", "jwt,x=2"],
  ] as const) {
    const conflictOf = (value: string) => parseEnvironment({ [variable]: value }, parseArguments([flag])).shadowed;
    assert.deepEqual([same, other].map(conflictOf), [null, variable]);
  }
  assert.throws(
    () => parseEnvironment({ ETCD_MAX_TXN_OPS: "x" }, new Map()),
    new ConfigError("invalid value for ETCD_MAX_TXN_OPS: parse error"),
  );
});

test("Windows line endings in an environment file are ignored", () => {
  const { settings } = parseEnvironment({ ETCD_NAME: "a\r", ETCD_MAX_TXN_OPS: "7\r", ETCD_DATA_DIR: "\r" }, new Map());
  assert.deepEqual(
    [...settings],
    [
      ["name", "a"],
      ["max-txn-ops", "7"],
    ],
  );
});

test("whitespace and quotes are stripped from a number, duration, boolean, URL or choice", () => {
  const table: readonly (readonly [variable: string, value: string, meant: string])[] = [
    ["MAX_TXN_OPS", '"7"', "7"],
    ["MAX_TXN_OPS", " 7\n", "7"],
    ["AUTO_COMPACTION_RETENTION", "'1h'", "1h"],
    ["INITIAL_CLUSTER", '"a=http://a:1,\n  b=http://b:1"\n', "a=http://a:1,\n  b=http://b:1"],
    ["BACKEND_BATCH_INTERVAL", '" 5ms "', "5ms"],
    ["PRE_VOTE", "'true'", "true"],
    ["LISTEN_PEER_URLS", '"http://127.0.0.1:1"', "http://127.0.0.1:1"],
    ["INITIAL_CLUSTER_STATE", '"existing"', "existing"],
  ];
  for (const [name, value, meant] of table) {
    const { settings } = parseEnvironment({ [`ETCD_${name}`]: value }, new Map());
    assert.deepEqual([...settings.values()], [meant], name);
  }
  assert.equal(parseEnvironment({ ETCD_MAX_TXN_OPS: '""' }, new Map()).settings.size, 0);
  assert.throws(
    () => parseEnvironment({ ETCD_MAX_TXN_OPS: "7  # checked" }, new Map()),
    new ConfigError("invalid value for ETCD_MAX_TXN_OPS: parse error; a comment needs a line of its own"),
  );
});

test("a string is used verbatim, with a warning if part of it looks unintended", () => {
  const texts = {
    ETCD_NAME: "member-1  # checked",
    ETCD_DATA_DIR: '"/data"',
    ETCD_WAL_DIR: "/log ",
    ETCD_CORS: "a, b ",
  };
  const { settings, suspicious } = parseEnvironment(texts, new Map());
  assert.deepEqual([...settings.values()].sort(), Object.values(texts).sort());
  assert.deepEqual(
    suspicious.map(({ name, why }) => `${name} ${why}`),
    [
      "ETCD_NAME with what looks like a comment, which needs a line of its own",
      "ETCD_DATA_DIR with the quotes around it",
      "ETCD_WAL_DIR with the blanks around it",
    ],
  );
});

test("a configuration file gives durations in nanoseconds and nests TLS keys", () => {
  const config = configOf(
    settingsOfFile({
      name: "f",
      "listen-client-urls": "http://127.0.0.1:9",
      "grpc-keepalive-min-time": 7_000_000_000,
      "client-transport-security": { "cert-file": "c", "key-file": "k" },
      "max-txn-ops": 3,
      unknown: [],
    }),
    true,
  );
  assert.equal(config.name, "f");
  assert.equal(config.keepaliveMinTimeMs, 7000);
  assert.deepEqual(config.tls.keyPair, { certFile: "c", keyFile: "k" });
  assert.equal(config.maxTxnOps, 3);
  assert.throws(() => settingsOfFile({ "grpc-keepalive-min-time": "7s" }), ConfigError);
  assert.throws(() => settingsOfFile(["name"]), ConfigError);
});

test("initial-cluster groups URLs by name", () => {
  assert.deepEqual(configFrom("--initial-cluster=a=http://h:1,b=http://h:2,a=http://h:3").initialCluster, [
    { name: "a", peerUrls: ["http://h:1", "http://h:3"] },
    { name: "b", peerUrls: ["http://h:2"] },
  ]);
});

test("invalid clustering flags are rejected with etcd's messages", () => {
  const conflict =
    "multiple discovery or bootstrap flags are set. " +
    'Choose one of "initial-cluster", "discovery-endpoints" or "discovery-srv"';
  const urlRule = "URL scheme must be http, https, unix, or unixs: ";
  const table: [string[], string][] = [
    [["--initial-cluster=a=http://a:1", "--discovery-srv=d"], conflict],
    [["--discovery-srv=d", "--discovery-token=t", "--discovery-endpoints=e"], conflict],
    [["--discovery-token=t"], "both --discovery-token and --discovery-endpoints must be set"],
    [["--discovery-endpoints=e"], "both --discovery-token and --discovery-endpoints must be set"],
    [["--discovery-token=t", "--discovery-endpoints=a,,b"], "--discovery-endpoints must not contain empty endpoints"],
    [["--initial-cluster=a=http://a:1,b"], `error setting up initial cluster: ${urlRule}`],
    [["--initial-cluster=a=ftp://a:1"], `error setting up initial cluster: ${urlRule}ftp://a:1`],
    [
      ["--initial-advertise-peer-urls=http://:1,http://a:1"],
      '--initial-advertise-peer-urls "http://:1,http://a:1" must be "host:port" (unexpected empty host (http://:1))',
    ],
    [
      ["--advertise-client-urls=http://:1"],
      '--advertise-client-urls "http://:1" must be in the format "host:port", "unix:/path/to/socket" or ' +
        '"unixs:/path/to/socket" (unexpected empty host (http://:1))',
    ],
  ];
  for (const [args, message] of table) assert.throws(() => configFrom(...args), new ConfigError(message));
  assert.throws(
    () => configOf(settingsOfFile({ "initial-cluster-state": "old" }), true),
    new ConfigError('unexpected clusterState "old"'),
  );
});

test("an initial cluster groups URLs by name, in any order", () => {
  const { initialCluster } = configFrom("--initial-cluster=a=http://a:2,b=HTTP://b:1, a= http://a:1 ,a=http://a:1,");
  assert.deepEqual(initialCluster, [
    { name: "a", peerUrls: ["http://a:1", "http://a:2"] },
    { name: "b", peerUrls: ["http://b:1"] },
    { name: " a", peerUrls: ["http://a:1"] },
  ]);
  assert.deepEqual(configFrom("--name=x", "--initial-cluster=").initialCluster, []);
  assert.deepEqual(configFrom("--discovery-srv=d").initialCluster, []);
  assert.deepEqual(configFrom("--discovery-srv-name=n").initialCluster, []);
  assert.equal(configFrom("--discovery-srv=d").discoverySrv, "d");
});

test("membership flags have etcd's defaults, and peer timeouts a floor", () => {
  const config = configFrom();
  assert.equal(config.maxLearners, 1);
  assert.equal(config.strictReconfigCheck, true);
  assert.equal(config.forceNewCluster, false);
  assert.equal(config.raftReadTimeoutMs, 5000);
  assert.equal(config.discovery, null);
  assert.equal(config.discoverySrv, null);
  const other = configFrom(
    "--max-learners=3",
    "--strict-reconfig-check=false",
    "--force-new-cluster",
    "--raft-read-timeout=1s",
    "--raft-write-timeout=7s",
    "--initial-cluster-state=existing",
  );
  assert.equal(other.maxLearners, 3);
  assert.equal(other.strictReconfigCheck, false);
  assert.equal(other.forceNewCluster, true);
  assert.equal(other.raftReadTimeoutMs, 5000);
  assert.equal(other.raftWriteTimeoutMs, 7000);
  assert.equal(other.initialClusterState, "existing");
});

test("discovery is configured by flags or a file", () => {
  const flags = configFrom(
    "--discovery-token=t",
    "--discovery-endpoints=http://a:1, b:1,http://a:1",
    "--discovery-user=u",
    "--discovery-password=p",
  );
  assert.deepEqual(flags.discovery, {
    token: "t",
    endpoints: ["http://a:1", "b:1"],
    dialTimeoutMs: 2000,
    requestTimeoutMs: 5000,
    keepaliveTimeMs: 2000,
    keepaliveTimeoutMs: 6000,
    insecureTransport: true,
    insecureSkipTlsVerify: false,
    certFile: null,
    keyFile: null,
    caFile: null,
    user: "u",
    password: "p",
  });
  const client = { endpoints: ["a:1"], "dial-timeout": 1e9, secure: { cert: "c", "insecure-transport": false } };
  const file = configOf(settingsOfFile({ "discovery-config": { token: "t", client } }), true).discovery;
  assert.deepEqual(
    [file?.endpoints, file?.dialTimeoutMs, file?.certFile, file?.insecureTransport],
    [["a:1"], 1000, "c", false],
  );
});

test("a member that listens on all addresses advertises the host's address by default", () => {
  const config = (...args: string[]) => configOf(parseArguments(args), false, () => "10.1.2.3");
  const listening = ["--name=a", "--listen-peer-urls=http://0.0.0.0:7000", "--listen-client-urls=http://0.0.0.0:7001"];
  const found = config(...listening, "--advertise-client-urls=http://localhost:2379");
  assert.deepEqual(found.advertisePeerUrls, ["http://10.1.2.3:7000"]);
  assert.deepEqual(found.advertiseClientUrls, ["http://10.1.2.3:7001"]);
  assert.deepEqual(found.initialCluster, [{ name: "a", peerUrls: ["http://10.1.2.3:7000"] }]);
  const told = config(
    ...listening,
    "--initial-advertise-peer-urls=http://a:1",
    "--advertise-client-urls=http://localhost:1",
  );
  assert.deepEqual(told.advertisePeerUrls, ["http://a:1"]);
  assert.deepEqual(told.advertiseClientUrls, ["http://localhost:1"]);
  assert.deepEqual(config("--listen-peer-urls=http://127.0.0.1:1").advertisePeerUrls, ["http://localhost:2380"]);
  assert.deepEqual(configFrom("--listen-peer-urls=http://0.0.0.0:1").advertisePeerUrls, ["http://localhost:2380"]);
});

test("the default route names the interface", () => {
  const heading = "Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\n";
  const row = (name: string, destination: string, mask: string): string =>
    `${name}\t${destination}\t010011AC\t0003\t0\t0\t0\t${mask}\t0\t0\t0\n`;
  const local = row("eth1", "0011AC00", "FFFF0000");
  assert.equal(interfaceTowards(heading + local + row("eth0", "00000000", "00000000"), "0.0.0.0"), "eth0");
  assert.equal(interfaceTowards(heading + local, "0.0.0.0"), null);
  assert.equal(interfaceTowards("", "0.0.0.0"), null);
  // 10.0.0.0/8, 10.0.0.128/25 and 10.0.0.0/24.
  const routes = [
    row("wide", "0000000A", "000000FF"),
    row("narrow", "8000000A", "80FFFFFF"),
    row("middle", "0000000A", "00FFFFFF"),
  ];
  const towards = (address: string) => interfaceTowards(heading + routes.join(""), address);
  assert.deepEqual(["10.1.0.1", "10.0.0.1", "10.0.0.200", "11.0.0.1"].map(towards), ["wide", "middle", "narrow", null]);
});

test("a member with a join token picks its address in the subnet of the token's peer, also with IPv6", () => {
  const own = ["127.0.0.1/8", "10.1.0.2/16", "fe80::2/64", "2001:db8::2/64"].map((cidr) => {
    const address = cidr.replace(/\/.*/, "");
    return { cidr, address, internal: address === "127.0.0.1" };
  });
  assert.equal(addressInSameSubnet("10.1.9.9", own), "10.1.0.2");
  assert.equal(addressInSameSubnet("2001:db8::1", own), "2001:db8::2");
  for (const far of ["10.2.0.1", "2001:db9::1", "127.0.0.5", "db1.example"])
    assert.equal(addressInSameSubnet(far, own), null);
});

test("an empty --join and a wildcard --address are rejected", () => {
  assert.throws(() => configFrom("--join="), /--join has no value/);
  for (const all of ["0.0.0.0", "::", "[::]"]) {
    assert.throws(() => configFrom(`--address=${all}`), /stands for all addresses/, all);
  }
});

test("a member with --address cannot advertise an address for which its certificate is invalid", () => {
  const advertising = (url: string) => configFrom("--address=10.0.0.1", `--initial-advertise-peer-urls=${url}`);
  assert.deepEqual(advertising("https://10.0.0.1:12380").advertisePeerUrls, ["https://10.0.0.1:12380"]);
  for (const url of ["https://db1:2380", "http://10.0.0.1:2380", "https://10.0.0.11:2380"]) {
    assert.throws(() => advertising(url), /has to begin with https:\/\/10\.0\.0\.1:/, url);
  }
});

test("browsers may reach a plaintext port only under configured names, whatever its address", () => {
  const listening = (urls: string, ...more: string[]) =>
    configFrom(`--listen-client-urls=${urls}`, "--advertise-client-urls=http://Node1.org:2379", ...more).pageHosts;
  assert.deepEqual(configFrom().pageHosts, ["localhost"]);
  assert.deepEqual(listening("http://127.0.0.2:1,http://[::1]:1,unix:///run/q"), ["node1.org"]);
  assert.deepEqual(listening("http://localhost:1", "--cors=https://Tools.org:8443"), ["node1.org", "tools.org"]);
  for (const flag of ["--cors=*", "--host-whitelist=*", "--host-whitelist=a"]) {
    assert.equal(listening("http://localhost:1", flag), null, flag);
  }
  for (const urls of ["http://10.0.0.5:1", "http://0.0.0.0:1"]) assert.deepEqual(listening(urls), ["node1.org"], urls);
  assert.equal(listening("unix:///run/q"), null);
});

test("a TLS port does not open the plaintext loopback port beside it to DNS rebinding", () => {
  assert.deepEqual(configFrom("--address=10.0.0.5", "--open-loopback-port").pageHosts, ["10.0.0.5"]);
  assert.deepEqual(configFrom("--address=node1.org", "--open-loopback-port").pageHosts, ["node1.org"]);
});

test("simulated members run with the defaults of the flags, but write to the database more often", () => {
  const config = configOf(new Map(Object.entries({ name: "m", "data-dir": "/data" })), true);
  const settings = Object.keys(DEFAULT_SETTINGS).map((name) => [name, config[name as keyof MachineSettings]]);
  assert.deepEqual({ ...Object.fromEntries(settings), flushIntervalMs: 100 }, DEFAULT_SETTINGS);
});

const noticesWith = (...args: string[]) => configOf(parseArguments(args), false).notices;

test("a flag that has no effect here gives one notice, with the reason", () => {
  const table: [string, string][] = [
    ["--memory-mlock", "--memory-mlock has no effect: Node cannot lock memory; turn swap off instead"],
    ["--max-wals=7", "--max-wals has no effect: the WAL reuses its files"],
    [
      "--cipher-suites=TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,TLS_RSA_WITH_AES_256_GCM_SHA384",
      "TLS cipher suite TLS_RSA_WITH_AES_256_GCM_SHA384 is left out: HTTP/2 forbids it (RFC 9113, appendix A)",
    ],
    ["--v2-deprecation=write-only,gone", "--v2-deprecation has no effect: there is no v2 store"],
    [
      "--feature-gates=AllBeta=false,NonBlockingDefrag=true",
      "feature gate TxnModeWriteWithSharedBuffer has no effect: it is a detail of etcd's storage",
    ],
    [
      "--feature-gates=NonBlockingDefrag=false",
      "feature gate NonBlockingDefrag has no effect: it is a detail of etcd's storage",
    ],
    [
      "--feature-gates=SetMemberLocalAddr=true",
      "feature gate SetMemberLocalAddr has no effect: http://localhost:2380 names no address to call from",
    ],
  ];
  for (const [argument, notice] of table) assert.deepEqual(noticesWith(argument), [notice]);
});

test("a flag that requests the existing behavior gives no notice", () => {
  const asIs = ["--memory-mlock=F", "--max-wals=5", "--socket-reuse-address"];
  assert.deepEqual(noticesWith(...asIs, "--feature-gates=LeaseCheckpoint=true,LeaseCheckpointPersist=true"), []);
});

const HOUR_MS = 3_600_000;

test("a bare number is hours or revisions, anything else a duration, and an empty text turns compaction off", () => {
  const periodic = (retentionMs: number) => ({ mode: "periodic", retentionMs });
  for (const [mode, retention, expected] of [
    ["periodic", "0", null],
    ["periodic", "", null],
    ["periodic", "0s", null],
    ["revision", "0", null],
    ["revision", "", null],
    ["periodic", "5", periodic(5 * HOUR_MS)],
    ["periodic", "10h", periodic(10 * HOUR_MS)],
    ["periodic", "1h30m", periodic(1.5 * HOUR_MS)],
    ["periodic", "500ms", periodic(500)],
    ["revision", "1000", { mode: "revision", retention: 1000 }],
    ["revision", "9000000000000", { mode: "revision", retention: 9e12 }],
  ] as const) {
    assert.deepEqual(parseAutoCompaction(mode, retention), expected, `${mode} ${retention}`);
  }
});

// covers: QU-08
test("a retention that is invalid or would compact continuously is rejected", () => {
  for (const [mode, retention, problem] of [
    ["", "0", /^undefined auto-compaction-mode$/],
    ["sometimes", "0", /^unknown auto-compaction-mode "sometimes"$/],
    ["periodic", "-1", /^error parsing CompactionRetention: time: invalid duration "-1"$/],
    ["periodic", "soon", /^error parsing CompactionRetention: time: invalid duration "soon"$/],
    ["periodic", "99999999999999999999", /^error parsing CompactionRetention/],
    ["periodic", "-1h", /must be at least 10ms \(set to "-1h"\)$/],
    ["periodic", "1ns", /must be at least 10ms/],
    ["revision", "-1", /^error parsing CompactionRetention/],
    ["revision", "1e3", /^error parsing CompactionRetention/],
    ["revision", "1h", /in revision mode is a number of revisions/],
    ["revision", "-1h", /in revision mode is a number of revisions/],
  ] as const) {
    assert.throws(() => parseAutoCompaction(mode, retention), { message: problem }, `${mode} ${retention}`);
  }
});

test("an ETCD_ADDRESS that belongs to a script or application is ignored", () => {
  const address = (environment: Record<string, string>, ...args: string[]) =>
    parseEnvironment(environment, parseArguments(args)).settings.get("address");
  for (const ETCD_ADDRESS of ["10.0.0.1", "2001:db8::1"]) assert.equal(address({ ETCD_ADDRESS }), ETCD_ADDRESS);
  for (const ETCD_ADDRESS of ["10.0.0.1:2379", "http://etcd", "a,b"])
    assert.equal(address({ ETCD_ADDRESS }), undefined);
  const own = { ETCD_ADDRESS: "10.0.0.1" };
  const urls = "--listen-client-urls=http://10.0.0.1:2379";
  assert.equal(address(own, urls), undefined);
  assert.equal(address({ ...own, ETCD_INITIAL_CLUSTER: "a=http://10.0.0.1:2380" }), undefined);
  assert.equal(address({ ...own, ETCD_JOIN: "members" }, urls), "10.0.0.1");
});
