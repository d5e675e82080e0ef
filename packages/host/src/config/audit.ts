/** Parses the flags of the audit log. */
import { bare, PathError, readDestination } from "./backup-destination.ts";
import { ConfigError, type SettingValues } from "./settings.ts";

export interface AuditConfig {
  /** An absolute path, or "stdout". */
  readonly path: string;
  /** The reads that are logged: none, all, or those that overlap one of these key prefixes. */
  readonly reads: "none" | "all" | readonly Uint8Array[];
  /** If true, requests are refused while their lines cannot be written. */
  readonly isRequired: boolean;
}

const PREFIXES_MAX = 100;
const STANDARD_OUTPUT = /^(?:stdout|-|\/dev\/stdout|\/dev\/fd\/1|\/proc\/self\/fd\/1)$/i;
/** Values that would otherwise become a file of that name, although they mean something else. */
const NOT_FILES = /^(?:stderr|\/dev\/stderr|default|syslog|journald?|systemd\/journal|on|yes|0|1|[a-z\d]+:\/\/.*)$/is;
const OPTIONS = ["audit-log-reads", "audit-log-read-prefixes", "audit-log-required"] as const;

/** Returns the audit log's settings, or null if it is off. Throws {@link ConfigError} for an invalid flag. */
export function auditOf(values: SettingValues): AuditConfig | null {
  const typed = bare(values.text("audit-log"));
  const prefixes = values.list("audit-log-read-prefixes").map(bare);
  const readsAll = values.boolean("audit-log-reads");
  const isRequired = values.boolean("audit-log-required");
  if (typed === "") {
    // This is an error and not a warning, because the operator believes that requests are being logged.
    const given = [readsAll, prefixes.length > 0, isRequired].indexOf(true);
    if (given >= 0) throw new ConfigError(`--${OPTIONS[given]} needs --audit-log PATH or --audit-log stdout`);
    return null;
  }
  if (prefixes.includes("")) {
    throw new ConfigError(
      "--audit-log-read-prefixes has an empty prefix; --audit-log-reads logs the reads of all keys",
    );
  }
  if (prefixes.length > PREFIXES_MAX) {
    throw new ConfigError(
      `--audit-log-read-prefixes takes at most ${PREFIXES_MAX} prefixes (set to ${prefixes.length})`,
    );
  }
  if (readsAll && prefixes.length > 0) {
    throw new ConfigError(
      "--audit-log-reads logs all reads, and --audit-log-read-prefixes only some: give one of them",
    );
  }
  const reads = prefixes.length > 0 ? prefixes.map((prefix) => Buffer.from(prefix)) : readsAll ? "all" : "none";
  return { path: pathOf(typed), reads, isRequired };
}

function pathOf(typed: string): string {
  if (STANDARD_OUTPUT.test(typed)) return "stdout";
  const expected = "--audit-log takes the path of a file, or stdout";
  if (NOT_FILES.test(typed) && !/^file:/i.test(typed)) throw new ConfigError(expected);
  if (typed.endsWith("/")) throw new ConfigError(`${expected}; ${JSON.stringify(typed)} names a directory`);
  try {
    return readDestination(typed, process.env);
  } catch (error) {
    // The other messages about a destination speak of backups and buckets.
    const reason = error instanceof PathError ? `; ${error.message}` : "";
    throw new ConfigError(expected + reason, { cause: error });
  }
}
