/**
 * The list of the settings that all members of a cluster should share. A member reports them, so that the commands printed
 * for new members repeat them, and `cluster status` compares them (health/src/shared-settings.ts). The --backup-* flags are
 * shared too, and reach the report through backups.ts, in the form in which backups record them.
 *
 * These are not shared. The test of this file assigns every flag to one side.
 * - Secrets, and the flags of one start: joining, discovery, bootstrap, import, --force-new-cluster.
 * - What describes one machine: names, URLs, directories, certificates with their checks, zone, priority, --host-whitelist.
 * - What is tuned to one machine or observes one process: flushes, snapshots, batches, connections, logs, metrics, tracing.
 * - What gives up protection on one member: --anonymous-reader, --enable-pprof, --tls-max-version, --unsafe-no-fsync.
 */
import type { SharedSettings } from "@quorate/health";
import { formatDuration } from "@quorate/platform";
import { parseFeatureGates } from "./feature-gates.ts";
import { FLAGS, type Flag } from "./flags.ts";
import { integerIn, SettingValues } from "./settings.ts";

const SHARED: readonly RegExp[] = [
  // The smallest limit stops the writes of the whole cluster, and whichever member leads compacts for all.
  /^(quota-backend-bytes|history-limit-bytes|auto-disarm-nospace|auto-compaction-.*)$/,
  // A client that fails over must find the same limits and interfaces.
  /^(max-txn-ops|max-request-bytes|max-concurrent-streams|grpc-keepalive-.*)$/,
  /^(watch-progress-notify-interval|enable-grpc-gateway|enable-console|cors)$/,
  // Elections, leases, membership changes and corruption checks must not depend on who leads.
  /^(heartbeat-interval|election-timeout|raft-.*-timeout|pre-vote|strict-reconfig-check|max-learners)$/,
  /^(corrupt-check-time|compact-hash-check-time|feature-gates)$/,
  // A protection that one member lacks can be bypassed there.
  /^(auth-token.*|bcrypt-cost|recheck-watch-permissions|tls-min-version|cipher-suites|audit-log.*)$/,
];

/** etcd's default storage quota. */
export const QUOTA_DEFAULT_BYTES: number = 2 * 1024 ** 3;

export function sharedSettingsOf(values: SettingValues, hasBuiltInCa: boolean): SharedSettings {
  const defaults = new SettingValues(new Map());
  const entries = FLAGS.filter(({ name }) => SHARED.some((names) => names.test(name))).map((flag) => {
    // These flags have an effect even if they are set to their default value.
    const isSwitch = flag.name === "cors" || (hasBuiltInCa && flag.name.startsWith("auto-compaction-"));
    const isDefault = isSwitch ? !values.isSet(flag.name) : textOf(flag, values) === textOf(flag, defaults);
    // The known options of a token name key files. An unknown one might hold a secret.
    const hidden = flag.name === "auth-token" ? /,(?!(sign-method|pub-key|priv-key|ttl)=)[^,]*/g : "";
    return [flag.name, isDefault ? null : textOf(flag, values).replace(hidden, "")];
  });
  return Object.fromEntries(entries);
}

/** True if two valid texts mean the same for `flag`, such as 60s and 1m0s. */
export function isSameValue(flag: Flag, ...texts: [string, string]): boolean {
  const [a, b] = texts.map((text) => textOf(flag, new SettingValues(new Map([[flag.name, text]]))));
  return a === b;
}

/** Returns one spelling for a value, whether it came from a flag, a variable or a file. */
function textOf({ name, kind }: Flag, values: SettingValues): string {
  const text = values.text(name);
  if (name === "quota-backend-bytes") return String(integerIn(text) || QUOTA_DEFAULT_BYTES);
  if (name === "watch-progress-notify-interval") return formatDuration(values.positiveDuration(name, 600_000));
  if (name === "feature-gates") {
    const defaults: Readonly<Record<string, boolean>> = parseFeatureGates("");
    const changed = Object.entries(parseFeatureGates(text)).filter(([gate, isOn]) => isOn !== defaults[gate]);
    return changed.map((each) => each.join("=")).join();
  }
  if (kind === "boolean") return String(values.boolean(name));
  if (kind === "duration") return formatDuration(values.duration(name));
  return kind === "integer" || kind === "unsigned" ? String(integerIn(text)) : text;
}
