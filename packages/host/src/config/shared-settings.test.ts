import assert from "node:assert/strict";
import { test } from "node:test";
import type { SharedSettings } from "@quorate/health";
import { configOf } from "./config.ts";
import { FLAGS } from "./flags.ts";
import { parseArguments } from "./read-config.ts";

/** The flags that are not in the list, by the reason. A new flag goes into the list or here. */
const NOT_SHARED: Readonly<Record<string, RegExp>> = {
  "is shared through the backup settings": /^backup-/,
  "is a secret, or for one start":
    /^(join.*|discovery-.*|initial-.*|new-addresses|import-etcd|force-new-cluster|config-file|version|print-config)$/,
  "describes the machine":
    /^(address|name|zone|observer|leader-priority|follow-stateful-set|keep-quorum|host-whitelist|socket-.*|.*-dir|.*-urls)$/,
  "belongs to its certificates": /^(peer-.*|client-.*|.*-file|auto-tls|certificate-names|self-signed-cert-validity)$/,
  "is tuned to the machine":
    /^(snapshot-.*|backend-batch-.*|compaction-.*|bootstrap-defrag-.*|max-client-connections|downgrade-check-time)$/,
  "observes the process": /^((enable-)?(log|distributed-tracing).*|metrics|warning-.*)$/,
  "gives up protection":
    /^(anonymous-reader|enable-pprof|open-loopback-port|trust-peer-network|tls-max-version|unsafe-no-fsync)$/,
};

const settingsOf = (args: readonly string[]): SharedSettings => configOf(parseArguments(args), false).sharedSettings;

function flagsOf(...args: string[]): string[] {
  return Object.entries(settingsOf(args)).flatMap(([name, value]) => (value === null ? [] : `--${name}=${value}`));
}

test("every flag that has an effect is either shared or has a reason not to be", () => {
  const shared = Object.keys(settingsOf([]));
  const isExcluded = (name: string): boolean => Object.values(NOT_SHARED).some((names) => names.test(name));
  const rest = FLAGS.filter(({ name, reason }) => reason === null && !isExcluded(name));
  assert.deepEqual(shared.sort(), rest.map(({ name }) => name).sort());
});

test("the flags that are passed on give a new member the same configuration", () => {
  const used = new Set<string>();
  for (const line of [
    "--quota-backend-bytes=0x200000000 --history-limit-bytes=-1 --auto-disarm-nospace=0 --auto-compaction-retention=5",
    "--auto-compaction-mode=revision --auto-compaction-retention=1000 --max-txn-ops=1_000 --max-request-bytes=9999999",
    "--max-concurrent-streams=0 --grpc-keepalive-min-time=1s --grpc-keepalive-interval=0 --grpc-keepalive-timeout=90s",
    "--watch-progress-notify-interval=5s --feature-gates=InitialCorruptCheck=1, --enable-console=f --cors=*",
    "--heartbeat-interval=300 --election-timeout=3100 --raft-read-timeout=9s --raft-write-timeout=1m --pre-vote=false",
    "--watch-progress-notify-interval=1.5s --quota-backend-bytes=9223372036854775807",
    "--strict-reconfig-check=false --max-learners=2 --corrupt-check-time=4h --enable-grpc-gateway=false",
    "--feature-gates=AllAlpha=true,FastLeaseKeepAlive=false --compact-hash-check-time=5m --auth-token=",
    "--auth-token=jwt,sign-method=HS256,priv-key=/k --bcrypt-cost=12 --tls-min-version=TLS1.3",
    "--recheck-watch-permissions=false",
    "--auth-token-ttl=60 --cipher-suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256 --audit-log=- --audit-log-reads",
    "--audit-log=/a.log --audit-log-read-prefixes=/a/,/é/ --audit-log-required",
  ]) {
    const passed = flagsOf(...line.split(" "));
    assert.deepEqual(configOf(parseArguments(passed), false), configOf(parseArguments(line.split(" ")), false), line);
    for (const name of parseArguments(passed).keys()) used.add(name);
  }
  assert.deepEqual([...used].sort(), Object.keys(settingsOf([])).sort());
});

test("a default is not passed on, however it is spelled", () => {
  const spelled = [
    "--quota-backend-bytes=2147483648",
    "--max-txn-ops=0x80",
    "--pre-vote=1",
    "--feature-gates=AllAlpha=0",
  ];
  assert.deepEqual(flagsOf(...spelled, "--grpc-keepalive-interval=120m", "--auto-compaction-retention=0"), []);
  assert.deepEqual(flagsOf("--address=10.0.0.1"), []);
});

test("compaction stays off at a member that would otherwise keep a day", () => {
  assert.deepEqual(flagsOf("--address=10.0.0.1", "--auto-compaction-retention=0"), ["--auto-compaction-retention=0"]);
});

test("no secret is passed on", () => {
  const joining = ["--address=10.0.0.1", "--join=a,b", "--join-secret=hunter2hunter2hunter2"];
  assert.deepEqual(flagsOf(...joining, "--auth-token=jwt,sign-method=HS256,priv-key=/k,secret=hunter2"), [
    "--auth-token=jwt,sign-method=HS256,priv-key=/k",
  ]);
});
