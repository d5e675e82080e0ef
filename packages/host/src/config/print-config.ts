/**
 * Prints the effective configuration (--print-config) as a configuration file, with the source of each value:
 *
 *     name: m1                       # flag
 *     client-transport-security:
 *       cert-file: /etc/m1.pem       # ETCD_CERT_FILE
 *
 *     # heartbeat-interval: 100
 *
 * Explicit settings come first and can be used as a --config-file. Defaults, settings that a file cannot express, and
 * settings with a redacted secret are printed as comments.
 */

import { formatDuration, parseDurationMs } from "@quorate/platform";
import { withAddress } from "./address-flag.ts";
import type { Config } from "./config.ts";
import { type Flag, SETTING_BY_NAME } from "./flags.ts";
import type { FoundSettings } from "./read-config.ts";
import { redactedValue } from "./secret-redaction.ts";
import { integerIn, isTrue, SettingValues } from "./settings.ts";

/** Flags that are not printed, because they select another action than serving or name the configuration file. */
const NOT_SETTINGS: ReadonlySet<string> = new Set(["config-file", "version", "print-config"]);

/**
 * For some flags, the configured value is not the one in use: "" or 0 selects a default, or an address is
 * auto-detected. This maps each such flag to a function that returns the value in use.
 */
const EFFECTIVE_VALUES: Readonly<Record<string, (config: Config) => string>> = {
  "data-dir": (config) => config.dataDirectory,
  "wal-dir": (config) => config.walDirectory,
  "initial-advertise-peer-urls": (config) => config.advertisePeerUrls.join(","),
  "advertise-client-urls": (config) => config.advertiseClientUrls.join(","),
  "initial-cluster": ({ initialCluster }) =>
    initialCluster.flatMap(({ name, peerUrls }) => peerUrls.map((url) => `${name}=${url}`)).join(","),
  "snapshot-count": (config) => String(config.snapshotCount),
  "snapshot-catchup-entries": (config) => String(config.snapshotCatchupEntries),
  "backend-batch-interval": (config) => `${config.flushIntervalMs}ms`,
  "backend-batch-limit": (config) => String(config.flushOperations),
  "compaction-batch-limit": (config) => String(config.compactionBatchLimit),
  "compaction-sleep-interval": (config) => `${config.compactionSleepMs}ms`,
  "watch-progress-notify-interval": (config) => `${config.progressNotifyMs}ms`,
  "raft-read-timeout": (config) => `${config.raftReadTimeoutMs}ms`,
  "raft-write-timeout": (config) => `${config.raftWriteTimeoutMs}ms`,
};

/** The flags whose value is a list, but is written as a single string in etcd's configuration file. */
const TEXT_IN_FILES: ReadonlySet<string> = new Set(["cors", "host-whitelist"]);

/**
 * The text that --print-config shows for the auto-compaction retention when --address has set it to one day. No flag
 * value expresses that retention, and printing the flag's own default would be misleading.
 */
const KEEPS_A_DAY =
  "# Note: a day of history is kept, less if space is short, unless auto-compaction-retention is set.";

export function printedConfig(config: Config, found: FoundSettings): string {
  const values = new SettingValues(found.settings);
  const flags = [...SETTING_BY_NAME.values()].filter(({ name }) => !NOT_SETTINGS.has(name));
  const effective = withImpliedFlags(config, found);
  const text = (flag: Flag): string => EFFECTIVE_VALUES[flag.name]?.(config) ?? effective.text(flag.name);
  const set = flags.filter(({ name }) => values.isSet(name));
  const others = flags.filter(({ name }) => !values.isSet(name));
  return [
    "# What this member would run with, and where it was set. Good as a --config-file, but for what is hidden.",
    ...config.notices.map((notice) => `# Note: ${notice.replaceAll("\n", " ")}`),
    ...(config.autoCompaction?.mode === "recent" ? [KEEPS_A_DAY] : []),
    ...setLines(set, text, found),
    "",
    "# Defaults (in a file, a dot stands for a section):",
    ...others.map((flag) => `# ${flag.fileKey ?? `--${flag.name}`}: ${readableText(flag, text(flag))}`),
    "",
  ].join("\n");
}

/** Returns the settings together with those that --address or --join imply, such as the URLs and the TLS files. */
function withImpliedFlags({ builtInCa, dataDirectory, name }: Config, { settings }: FoundSettings): SettingValues {
  if (builtInCa === null) return new SettingValues(settings);
  const resolved = new Map([...settings, ["data-dir", dataDirectory], ["name", name]]);
  return new SettingValues(withAddress(resolved, () => builtInCa.host).settings);
}

/** Returns the lines for the explicit settings, grouped by section. */
function setLines(set: readonly Flag[], text: (flag: Flag) => string, found: FoundSettings): string[] {
  const lines: string[] = [];
  const open: string[] = [];
  const inOrder = [...set].sort((a, b) => sectionOf(a).localeCompare(sectionOf(b)));
  for (const flag of inOrder) {
    const value = text(flag);
    const shown = redactedValue(flag.name, value);
    const origin = originOf(flag, found);
    if (flag.fileKey === null || shown !== value) {
      const why = flag.fileKey === null ? "; a file cannot say it" : "";
      lines.push(`# --${flag.name}: ${readableText(flag, shown)} (${origin}${why})`);
      continue;
    }
    const path = flag.fileKey.split(".");
    const key = path.pop()!;
    for (const [depth, section] of path.entries()) {
      if (open[depth] === section) continue;
      open.length = depth;
      open.push(section);
      lines.push(`${"  ".repeat(depth)}${section}:`);
    }
    open.length = path.length;
    const spoken = flag.kind === "duration" ? `${readableText(flag, value)}, ` : "";
    lines.push(`${"  ".repeat(path.length)}${key}: ${fileText(flag, value)} # ${spoken}${origin}`);
  }
  return lines;
}

function sectionOf(flag: Flag): string {
  return flag.fileKey === null ? "" : flag.fileKey.slice(0, Math.max(0, flag.fileKey.lastIndexOf(".")));
}

function originOf({ name }: Flag, { file, origins }: FoundSettings): string {
  return JSON.stringify(origins.get(name) ?? file ?? "flag").slice(1, -1);
}

/** Formats a value for a comment, on one line, with durations in command-line syntax. */
function readableText(flag: Flag, text: string): string {
  return flag.kind === "duration" ? formatDuration(parseDurationMs(text)!) : fileText(flag, text);
}

/** Formats a value as YAML that etcd can also read, with durations in nanoseconds. */
function fileText(flag: Flag, text: string): string {
  switch (flag.kind) {
    case "boolean":
      return String(isTrue(text));
    case "integer":
    case "unsigned":
      return String(integerIn(text));
    case "duration":
      return String(Math.round(parseDurationMs(text)! * 1e6));
    case "list":
      if (TEXT_IN_FILES.has(flag.name)) return JSON.stringify(text);
      return `[${(text === "" ? [] : text.split(",")).map((each) => JSON.stringify(each.trim())).join(", ")}]`;
    case "string":
    case "urls":
      return JSON.stringify(text);
    default:
      return flag.kind satisfies never;
  }
}
