/** The flags of etcd 3.4 to 3.6 that etcd 3.7 has renamed or dropped, so that a migration can keep its command line. */
import { FLAG_BY_NAME, type Flag } from "./flags.ts";
import { isTrue, type Settings } from "./settings.ts";

/** Without this prefix, each old name is that of its successor. */
const PREFIX = "experimental-";
const GRADUATED = `backend-bbolt-freelist-type bootstrap-defrag-threshold-megabytes compact-hash-check-time
  compaction-batch-limit compaction-sleep-interval corrupt-check-time downgrade-check-time memory-mlock
  enable-distributed-tracing distributed-tracing-address distributed-tracing-instance-id
  distributed-tracing-sampling-rate distributed-tracing-service-name peer-skip-client-san-verification
  snapshot-catchup-entries warning-apply-duration warning-unary-request-duration watch-progress-notify-interval`;
const GATE_BY_NAME: Readonly<Record<string, string>> = {
  "compact-hash-check-enabled": "CompactHashCheck",
  "enable-lease-checkpoint": "LeaseCheckpoint",
  "enable-lease-checkpoint-persist": "LeaseCheckpointPersist",
  "initial-corrupt-check": "InitialCorruptCheck",
  "stop-grpc-service-on-defrag": "StopGRPCServiceOnDefrag",
  "txn-mode-write-with-shared-buffer": "TxnModeWriteWithSharedBuffer",
};

/**
 * The flags that have become another flag or a feature gate. Only two are also variables and keys. A member may be
 * running with a leftover of any other, which must neither stop it nor, say, turn off a check of its peers.
 */
export const RENAMED_FLAGS: readonly Flag[] = [...GRADUATED.split(/\s+/), ...Object.keys(GATE_BY_NAME)].map((name) => ({
  ...(FLAG_BY_NAME.get(name) ?? { kind: "boolean", default: "false", help: "", reason: null, isOwn: false }),
  name: PREFIX + name,
  fileKey: ["initial-corrupt-check", "watch-progress-notify-interval"].includes(name) ? PREFIX + name : null,
}));

/** Replaces each renamed flag in `settings` with its successor, which wins if both are set, and which gets its origin. */
export function renameOldFlags(settings: Settings, origins: Map<string, string>): void {
  for (const { name } of RENAMED_FLAGS) {
    const text = settings.get(name);
    if (text === undefined) continue;
    settings.delete(name);
    const successor = name.slice(PREFIX.length);
    const gate = GATE_BY_NAME[successor];
    const target = gate ? "feature-gates" : successor;
    if (origins.has(name) && !settings.has(target)) origins.set(target, origins.get(name)!);
    // The last mention of a gate wins.
    if (gate) settings.set("feature-gates", `${gate}=${isTrue(text)},${settings.get("feature-gates") ?? ""}`);
    else if (!settings.has(successor)) settings.set(successor, text);
  }
}

const PROXY_TIMES = ["failure-wait", "refresh-interval", "dial-timeout", "read-timeout", "write-timeout"];
const DROPPED: Readonly<Record<string, readonly string[]>> = {
  "there is no v2 API": ["enable-v2", "experimental-enable-v2v3"],
  "there is no v2 discovery": ["discovery", "discovery-proxy"],
  "there is no v2 proxy": ["proxy", ...PROXY_TIMES.map((each) => `proxy-${each}`)],
  "use --log-level": ["debug", "log-package-levels"],
  "use --log-outputs": ["log-output"],
  "it concerns only etcd's own code": ["next-cluster-version-compatible", "grpc-additional-server-options"],
};

/** The names of the flags that have no effect. Their values are not validated. */
export const DROPPED_FLAGS: readonly string[] = Object.values(DROPPED).flat();

/** Returns the warnings about the dropped flags in `settings`, one for each reason. */
export function droppedFlagWarnings(settings: Settings): string[] {
  return Object.entries(DROPPED).flatMap(([reason, names]) => {
    const given = names.filter((name) => settings.has(name));
    return given.length === 0 ? [] : `no effect: --${given.join(", --")} (${reason})`;
  });
}

/** Returns advice for each dropped flag with which etcd would not have made a new cluster of one member. */
export function droppedFlagProblems(settings: Settings): string[] {
  const problems: string[] = [];
  if (/^(on|readonly)$/.test(settings.get("proxy") ?? "")) {
    problems.push("--proxy would start a member and not a proxy: use the TCP gateway, or --observer");
  }
  const sources = ["initial-cluster", "discovery-srv", "discovery-endpoints", "join"];
  if (/^https?:/.test(settings.get("discovery") ?? "") && !sources.some((name) => settings.get(name))) {
    problems.push("--discovery would find no members: use --initial-cluster, --discovery-srv or --discovery-endpoints");
  }
  return problems;
}
