/** Parses the flags for automatic backups: destination, interval and retention. */
import { existsSync } from "node:fs";
import { resolve } from "node:path";
import type { BackupSettings } from "@quorate/health";
import { parseDurationMs, SPAN_UNIT_MS } from "@quorate/platform";
import { readDestination } from "./backup-destination.ts";
import { ConfigError, type SettingValues } from "./settings.ts";

/**
 * The parsed --backup-keep. For example, `24h,30d` keeps all backups for 24 hours, and the last backup of each day for
 * 30 days.
 */
export interface RetentionPolicy {
  readonly allMs: number;
  /**
   * The retention tiers, such as "one backup per day for 30 days". A tier keeps the last backup of each period, for the
   * latest `count` periods that have a backup. Periods are aligned to the Unix epoch, in UTC.
   */
  readonly thinned: readonly { readonly periodMs: number; readonly count: number }[];
}

export interface BackupConfig {
  /** An absolute path, or s3://BUCKET/PREFIX. */
  readonly destination: string;
  readonly everyMs: number;
  readonly keep: RetentionPolicy;
  /** The same settings in the form of command-line flag values, for commands that pass the settings on. */
  readonly settings: BackupSettings;
}

/** Backup names have a resolution of one second, so the interval cannot be shorter. */
const EVERY_MS_MIN = 1000;

/** Returns the backup settings, or null if backups are disabled. Throws {@link ConfigError} for an invalid flag. */
export function backupsOf(values: SettingValues): BackupConfig | null {
  const to = values.textOrNull("backup-to");
  const everyMs = everyMsOf(values.text("backup-every"));
  const keep = parseRetention(values.text("backup-keep"));
  if (keep.thinned.length === 0 && values.text("backup-keep").trim().endsWith("m") && keep.allMs < everyMs) {
    throw new ConfigError("--backup-keep is shorter than --backup-every: m means minutes, and a month is 30d");
  }
  if (to === null) return null;
  try {
    const destination = readDestination(to, process.env);
    const settings = { to: destination, every: values.text("backup-every"), keep: values.text("backup-keep") };
    return { destination, everyMs, keep, settings };
  } catch (error) {
    throw new ConfigError(`--backup-to: ${(error as Error).message}`, { cause: error });
  }
}

/**
 * Returns startup warnings about backup flags that have no effect. Also warns if an earlier release wrote backups to
 * the literal --backup-to path, without expanding `~` or variables.
 */
export function backupNotices(values: SettingValues): string[] {
  const to = values.textOrNull("backup-to");
  if (to !== null) {
    const [literal, destination] = [resolve(to), backupsOf(values)!.destination];
    if (literal === destination || !existsSync(literal)) return [];
    return [
      `--backup-to means ${destination}; backups that an earlier release has made in ${JSON.stringify(literal)} stay there`,
    ];
  }
  return ["backup-every", "backup-keep"]
    .filter((name) => values.isSet(name))
    .map((name) => `--${name} has no effect without --backup-to`);
}

function everyMsOf(text: string): number {
  const everyMs = spanOf(text)?.spanMs ?? parseDurationMs(text);
  if (everyMs !== null && everyMs >= EVERY_MS_MIN) return everyMs;
  throw new ConfigError(
    `--backup-every must be a duration of at least 1s, such as 15m, 1h or 1d (set to ${JSON.stringify(text)})`,
  );
}

/** Parses a retention policy such as `24h,30d,52w`. Throws {@link ConfigError} if it is invalid. */
export function parseRetention(text: string): RetentionPolicy {
  const spans = text.split(",").map((each) => spanOf(each.trim()));
  const [all, ...thinned] = spans.filter((span) => span !== null);
  if (all === undefined || spans.some((span, i) => span === null || span.spanMs <= (spans[i - 1]?.spanMs ?? 0))) {
    throw new ConfigError(
      `--backup-keep must be ever longer spans in s, m, h, d or w, such as 24h,30d: all backups of 24 hours, and one a day for 30 days (set to ${JSON.stringify(text)})`,
    );
  }
  return { allMs: all.spanMs, thinned: thinned.map(({ periodMs, count }) => ({ periodMs, count })) };
}

function spanOf(text: string): { periodMs: number; count: number; spanMs: number } | null {
  const [, count, unit] = /^(\d{1,6})([smhdw])$/.exec(text) ?? [];
  if (unit === undefined) return null;
  const periodMs = SPAN_UNIT_MS[unit]!;
  return { periodMs, count: Number(count), spanMs: Number(count) * periodMs };
}
