/** Parses the flags for automatic backups: destination, interval, retention and encryption. */

import { existsSync } from "node:fs";
import { resolve } from "node:path";
import type { RetentionPolicy } from "@quorate/backups/catalog/retention";
import type { BackupSettings } from "@quorate/health";
import { parseDurationMs, SPAN_UNIT_MS } from "@quorate/platform";
import { hasPrivateKey, parseRecipients } from "./age-keys.ts";
import { readDestination } from "./backup-destination.ts";
import { kindOf } from "./destination-kinds.ts";
import { ConfigError, type SettingValues } from "./settings.ts";

/** The encryption of backups with age, before they leave the member. */
export interface BackupEncryption {
  /** The age public keys. Each of their private keys decrypts a backup. */
  readonly recipients: readonly string[];
  /** True if backups carry the built-in CA and its revocations. */
  readonly carriesCa: boolean;
}

const SSE_ALGORITHMS = ["AES256", "aws:kms", "aws:kms:dsse"] as const;

/** The encryption at rest that uploads request from an S3 server. */
export interface ServerSideEncryption {
  readonly algorithm: (typeof SSE_ALGORITHMS)[number];
  /** The ID, ARN or alias of the KMS key. Null selects the server's default key. */
  readonly kmsKeyId: string | null;
}

export interface BackupConfig {
  /** An absolute path, or s3://BUCKET/PREFIX. */
  readonly destination: string;
  readonly everyMs: number;
  readonly keep: RetentionPolicy;
  /** The time between two increments; null without --backup-continuous. */
  readonly continuousMs: number | null;
  /** Null if backups are not encrypted. */
  readonly encryption: BackupEncryption | null;
  /** Null if the bucket's default applies, or the destination is a directory. */
  readonly serverSideEncryption: ServerSideEncryption | null;
  /** The same settings in the form of command-line flag values, for commands that pass the settings on. */
  readonly settings: BackupSettings;
}

/** Backup names have a resolution of one second, so the interval cannot be shorter. */
const EVERY_MS_MIN = 1000;
/** A restore lists all increments, and takes at most a million from a bucket. */
const INCREMENTS_MAX = 500_000;

/** Returns the backup settings, or null if backups are disabled. Throws {@link ConfigError} for an invalid flag. */
export function backupsOf(values: SettingValues): BackupConfig | null {
  const to = values.textOrNull("backup-to");
  const everyMs = everyMsOf(values.text("backup-every"));
  const keep = parseRetention(values.text("backup-keep"));
  if (keep.thinned.length === 0 && values.text("backup-keep").trim().endsWith("m") && keep.allMs < everyMs) {
    throw new ConfigError("--backup-keep is shorter than --backup-every: m means minutes, and a month is 30d");
  }
  const continuous = continuousOf(values.text("backup-continuous").trim());
  const continuousMs = continuous === null ? null : everyMsOf(continuous, "backup-continuous");
  if (continuousMs !== null && (keep.allMs + 2 * everyMs) / continuousMs > INCREMENTS_MAX) {
    throw new ConfigError(
      `--backup-continuous would keep more than ${INCREMENTS_MAX} increments: lengthen its interval, or shorten the first span of --backup-keep`,
    );
  }
  const encryption = encryptionOf(values);
  const serverSideEncryption = serverSideEncryptionOf(values);
  if (to === null) return null;
  const destination = destinationOf(to);
  if (serverSideEncryption !== null && !kindOf(destination).usesS3Settings) {
    throw new ConfigError(
      "--backup-s3-sse needs an s3:// destination; --backup-encrypt-to encrypts backups in a directory",
    );
  }
  const settings: BackupSettings = {
    to: destination,
    every: values.text("backup-every"),
    keep: values.text("backup-keep"),
    ...(continuous === null ? {} : { continuous }),
    ...(encryption === null ? {} : { encryptTo: encryption.recipients.join() }),
    ...(encryption?.carriesCa === false ? { ca: "false" } : {}),
    ...(serverSideEncryption === null ? {} : { s3Sse: serverSideEncryption.algorithm }),
    ...(serverSideEncryption?.kmsKeyId ? { s3SseKmsKeyId: serverSideEncryption.kmsKeyId } : {}),
  };
  return { destination, everyMs, keep, continuousMs, encryption, serverSideEncryption, settings };
}

/** Returns the interval that a value of --backup-continuous means, or null if it turns the increments off. */
function continuousOf(text: string): string | null {
  if (/^(|0|0s|f|false|off|no)$/i.test(text)) return null;
  return /^(1|t|true|on|yes)$/i.test(text) ? "10s" : text;
}

function destinationOf(to: string): string {
  try {
    return readDestination(to, process.env);
  } catch (error) {
    throw new ConfigError(`--backup-to: ${(error as Error).message}`, { cause: error });
  }
}

function encryptionOf(values: SettingValues): BackupEncryption | null {
  const [text, carriesCa] = [values.text("backup-encrypt-to"), values.boolean("backup-ca")];
  // An empty value is rejected, because an unset shell variable would otherwise turn encryption off.
  return values.isSet("backup-encrypt-to") ? { recipients: parseRecipients(text), carriesCa } : null;
}

function serverSideEncryptionOf(values: SettingValues): ServerSideEncryption | null {
  const given = values.text("backup-s3-sse").trim().toLowerCase();
  const kmsKeyId = values.text("backup-s3-sse-kms-key-id").trim() || null;
  if (given === "" && kmsKeyId === null) return null;
  const algorithm = SSE_ALGORITHMS.find((each) => each.toLowerCase() === (given || "aws:kms"));
  if (algorithm === undefined) throw new ConfigError(`--backup-s3-sse must be one of ${SSE_ALGORITHMS.join(", ")}`);
  if (kmsKeyId !== null && algorithm === "AES256") {
    throw new ConfigError("--backup-s3-sse-kms-key-id needs --backup-s3-sse aws:kms, because AES256 uses no KMS key");
  }
  if (kmsKeyId !== null && (!/^[\w:/.+=@-]{1,2048}$/.test(kmsKeyId) || hasPrivateKey(kmsKeyId))) {
    throw new ConfigError("--backup-s3-sse-kms-key-id must be the ID, ARN or alias of a KMS key");
  }
  return { algorithm, kmsKeyId };
}

/**
 * Returns the encryption that uploads to `location`, a canonical path or s3:// URL, request: that of the backups if it
 * is in their bucket, whose policy may require it. Otherwise null.
 */
export function serverSideEncryptionAt(
  location: string,
  backups: BackupSettings | undefined,
): ServerSideEncryption | null {
  const algorithm = SSE_ALGORITHMS.find((each) => each === backups?.s3Sse);
  if (backups === undefined || algorithm === undefined) return null;
  const bucketOf = (text: string): string => text.split("/", 3).join("/");
  return bucketOf(location) === bucketOf(backups.to) ? { algorithm, kmsKeyId: backups.s3SseKmsKeyId ?? null } : null;
}

/**
 * Returns startup warnings about backup flags that have no effect. Also warns if an earlier release wrote backups to
 * the literal --backup-to path, without expanding `~` or variables.
 */
export function backupNotices(values: SettingValues): string[] {
  const to = values.textOrNull("backup-to");
  if (to !== null) {
    const [literal, destination] = [resolve(to), backupsOf(values)!.destination];
    const isCaIgnored = values.isSet("backup-ca") && values.boolean("backup-ca") && !values.isSet("backup-encrypt-to");
    const notices = isCaIgnored
      ? ["--backup-ca has no effect without --backup-encrypt-to: an unencrypted backup never carries the CA"]
      : [];
    // This decides only a notice, so a path that cannot be examined must not stop the start.
    if (literal === destination || !existsSync(literal)) return notices;
    return [
      ...notices,
      `--backup-to means ${destination}; backups that an earlier release has made in ${JSON.stringify(literal)} stay there`,
    ];
  }
  return ["every", "keep", "continuous", "encrypt-to", "ca", "s3-sse", "s3-sse-kms-key-id"]
    .map((name) => `backup-${name}`)
    .filter((name) => values.isSet(name))
    .map((name) => `--${name} has no effect without --backup-to`);
}

function everyMsOf(text: string, name = "backup-every"): number {
  const everyMs = spanOf(text)?.spanMs ?? parseDurationMs(text);
  if (everyMs !== null && everyMs >= EVERY_MS_MIN) return everyMs;
  throw new ConfigError(
    `--${name} must be a duration of at least 1s, such as ${name === "backup-every" ? "15m, 1h or 1d" : "10s or 1m"} (set to ${JSON.stringify(text)})`,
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
