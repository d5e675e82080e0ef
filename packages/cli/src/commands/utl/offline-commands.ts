/** The `quorate utl` commands that operate on snapshot files and on the data directories of stopped members. */

import {
  consoleLog,
  defragmentDirectory,
  exportEtcd,
  exportInPlace,
  FileError,
  importEtcd,
  keysHashOf,
  type MigrationSummary,
  migrateDirectory,
  oldestEtcdFor,
  parseDurationMs,
  restoreSnapshot,
  snapshotStatus as statusOf,
} from "@quorate/host/offline-tools";
import { sizeText } from "@quorate/platform/formats";
import type { Command } from "../../command/command.ts";
import { CommandError, UsageError } from "../../command/errors.ts";
import type { Flag } from "../../command/flags.ts";
import { type FlagValues, flag } from "../../command/flags.ts";
import { writeErr, writeOut } from "../../command/output.ts";
import { Printer, rowResult } from "../../command/result-printer.ts";

/** Creates a data directory from a snapshot of Quorate or etcd. */
export const snapshotRestore: Command = {
  name: "restore",
  operands: "<filename> --data-dir {output dir} [options]",
  summary: "Restores an etcd member snapshot to an etcd directory",
  flags: [
    flag("data-dir", "string", "Path to the output data directory"),
    flag("wal-dir", "string", "Path to the WAL directory (use --data-dir if none given)"),
    flag(
      "initial-cluster",
      "string",
      "Initial cluster configuration for restore bootstrap",
      "default=http://localhost:2380",
    ),
    flag(
      "initial-cluster-token",
      "string",
      "Initial cluster token for the etcd cluster during restore bootstrap",
      "etcd-cluster",
    ),
    flag(
      "initial-advertise-peer-urls",
      "string",
      "List of this member's peer URLs to advertise to the rest of the cluster",
      "http://localhost:2380",
    ),
    flag("name", "string", "Human-readable name for this member", "default"),
    flag("skip-hash-check", "bool", "Ignore snapshot integrity hash value (required if copied from data directory)"),
    flag(
      "initial-memory-map-size",
      "uint",
      "Initial memory map size of the database in bytes. It uses the default value if not defined or defined to 0",
      "10737418240",
    ),
    flag("bump-revision", "uint", "How much to increase the latest revision after restore", "0"),
    flag(
      "mark-compacted",
      "bool",
      "Mark the latest revision after restore as the point of scheduled compaction (required if --bump-revision > 0, disallowed otherwise)",
    ),
  ],
  async run(values, operands) {
    if (operands.length !== 1) {
      throw new UsageError("snapshot restore requires exactly one argument");
    }
    const bump = values.integer("bump-revision");
    if (bump > 0n !== values.isTrue("mark-compacted")) {
      throw new UsageError("--mark-compacted required if --revision-bump > 0");
    }
    const name = values.text("name");
    await restoreSnapshot(
      {
        snapshotPath: operands[0]!,
        name,
        dataDirectory: values.text("data-dir") || `${name}.etcd`,
        walDirectory: values.text("wal-dir") || null,
        initialCluster: values.text("initial-cluster"),
        initialClusterToken: values.text("initial-cluster-token"),
        initialAdvertisePeerUrls: values.text("initial-advertise-peer-urls"),
        skipsHashCheck: values.isTrue("skip-hash-check"),
        // A --bump-revision beyond the safe integer range needs no check here, because restoreSnapshot rejects it.
        bumpRevision: Number(bump),
      },
      consoleLog(writeErr),
    );
  },
};

/** Prints the hash, revision, key count and size of a snapshot of Quorate or etcd. */
export const snapshotStatus: Command = {
  name: "status",
  operands: "<filename>",
  summary: "Gets backend snapshot status of a given file",
  async run(values, operands) {
    if (operands.length !== 1) {
      throw new UsageError("snapshot status requires exactly one argument");
    }
    const path = operands[0]!;
    const printer = printerOf(values);
    const status = await statusOf(path, consoleLog(writeErr)).catch((error: unknown) => {
      // For a missing file, etcdutl names `stat` as the failed operation instead of `open`.
      throw error instanceof FileError && error.code === "ENOENT" ? new FileError("stat", path, error.cause) : error;
    });
    const { hash, revision, totalKeys, sizeBytes, storageVersion } = status;
    printer.print(
      rowResult(
        {
          hash: hash.toString(16),
          revision: String(revision),
          "total keys": String(totalKeys),
          "total size": sizeText(sizeBytes),
          version: storageVersion,
        },
        { Hash: hash, Revision: revision, Keys: totalKeys, Size: sizeBytes, Version: storageVersion },
        { hash, revision, totalKey: totalKeys, totalSize: sizeBytes, version: storageVersion },
      ),
    );
  },
};

/** Creates the printer. Call it before the work starts, so that an unknown format fails early. Throws CommandError. */
function printerOf(values: FlagValues): Printer {
  return new Printer(values.text("write-out"), false, writeOut);
}

/**
 * Prints the KV hash of a snapshot or of a stopped member's data directory. Members compare this hash to detect
 * corruption.
 */
export const hashkv: Command = {
  name: "hashkv",
  operands: "<filename>",
  summary: "Prints the KV history hash of a given file",
  flags: [flag("rev", "int", "maximum revision to hash (default: latest revision)", "0")],
  operandCount: 1,
  async run(values, operands) {
    const printer = printerOf(values);
    const options = { path: operands[0]!, revision: Number(values.integer("rev")), ...accessOf(values) };
    const found = await keysHashOf(options).catch((error: { kind?: string }) => {
      const text = ETCD_MESSAGES.get(error.kind ?? "");
      throw text === undefined ? error : new CommandError(text, { cause: error });
    });
    const { hash, hashRevision, compactRevision } = found;
    printer.print(
      rowResult(
        { hash: String(hash), "hash revision": String(hashRevision), "compact revision": String(compactRevision) },
        { Hash: hash, "Hash revision": hashRevision, "Compact revision": compactRevision },
        { hash, hashRevision, compactRevision },
      ),
    );
  },
};

/** etcd's messages for the store's errors. */
const ETCD_MESSAGES: ReadonlyMap<string, string> = new Map([
  ["Compacted", "mvcc: required revision has been compacted"],
  ["FutureRevision", "mvcc: required revision is a future revision"],
]);

/** Reclaims the free space in a stopped member's database. */
export const defrag: Command = {
  name: "defrag",
  summary: "Defragments the storage of the etcd",
  flags: [
    { ...flag("data-dir", "string", "Required. Defragments a data directory not in use by etcd."), isRequired: true },
  ],
  async run(values) {
    const directory = values.text("data-dir");
    try {
      await defragmentDirectory({ directory, ...accessOf(values) });
    } catch (error) {
      if (typeof (error as { kind?: unknown }).kind !== "string") throw error;
      // Keep the error's advice outside the parentheses: the advice ends with a command, and a user might copy a
      // closing parenthesis along with that command.
      const [reason, ...advice] = (error as Error).message.split(/(?=; if (?:other|no) )/);
      const text = `Failed to defragment etcd data[${directory}] (${reason})${advice.join("")}`;
      throw new CommandError(text, { cause: error });
    }
  },
};

/** Sets the etcd storage version that a stopped member's snapshots and exports target. */
export const migrate: Command = {
  name: "migrate",
  summary: "Migrates schema of etcd data dir files to make them compatible with different etcd version",
  flags: [
    { ...flag("data-dir", "string", "Path to the etcd data dir"), isRequired: true },
    {
      ...flag(
        "target-version",
        "string",
        'Target etcd version to migrate contents of data dir. Minimal value 3.5. Format "X.Y" for example 3.6.',
      ),
      isRequired: true,
    },
    flag("force", "bool", "Ignore migration failure and forcefully override storage version. Not recommended."),
  ],
  async run(values) {
    await migrateDirectory({
      directory: values.text("data-dir"),
      targetVersion: targetVersionOf(values.text("target-version")),
      isForced: values.isTrue("force"),
      ...accessOf(values),
    });
  },
};

/** Validates a version and expands it, such as "3.6" to "3.6.0". Throws CommandError. */
function targetVersionOf(text: string): string {
  const reject = (problem: string): never => {
    throw new UsageError(problem);
  };
  const parts = text.split(".");
  if (parts.length !== 2) return reject(`wrong target version format, expected "X.Y", got ${JSON.stringify(text)}`);
  const bad = parts.find((part) => !/^(?:0|[1-9]\d{0,8})$/.test(part));
  if (bad !== undefined) {
    return reject(`failed to parse target version: strconv.ParseInt: parsing ${JSON.stringify(bad)}: invalid syntax`);
  }
  const [major, minor] = parts.map(Number) as [number, number];
  if (major < 3 || (major === 3 && minor < 5)) {
    return reject(`target version ${JSON.stringify(text)} not supported. Minimal "3.5"`);
  }
  return `${text}.0`;
}

/** The WAL directory flags of `import-etcd` and `export-etcd`, which convert a stopped member and keep its identity. */
function walFlags(theirs: string, ours: string): readonly Flag[] {
  return [
    flag("wal-dir", "string", `Where ${theirs}'s WAL is written, if not into its data directory`),
    flag("from-wal-dir", "string", `Where ${ours}'s WAL is, if not in its data directory`),
  ];
}

export const importEtcdCommand: Command = {
  name: "import-etcd",
  operands: "<etcd data dir> --data-dir {output dir}",
  summary: "Creates a Quorate data directory from that of a stopped etcd member",
  flags: [
    { ...flag("data-dir", "string", "Required. Path to the Quorate data directory to create"), isRequired: true },
    ...walFlags("Quorate", "etcd"),
  ],
  operandCount: 1,
  async run(values, [from]) {
    print("imported", await importEtcd(optionsOf(values, from!)));
  },
};

export const exportEtcdCommand: Command = {
  name: "export-etcd",
  operands: "<data dir> (--in-place | --data-dir {output dir})",
  summary: "Creates an etcd data directory from that of a stopped Quorate member",
  flags: [
    flag("data-dir", "string", "Path to the etcd data directory to create"),
    flag("in-place", "bool", "Convert the data directory itself, and move Quorate's files aside"),
    ...walFlags("etcd", "Quorate"),
  ],
  operandCount: 1,
  async run(values, [from]) {
    if (values.isTrue("in-place")) return exportHere(values, from!);
    if (!values.isSet("data-dir")) {
      throw new CommandError('required flag(s) "data-dir" not set; --in-place converts the directory itself');
    }
    const options = optionsOf(values, from!);
    print("exported", await exportEtcd(options));
    writeOut(`${startAdvice(options.to, options.walDirectory, options.to)}\n`);
  },
};

async function exportHere(values: FlagValues, dataDirectory: string): Promise<void> {
  const walDirectories = new Set([values.text("wal-dir"), values.text("from-wal-dir")].filter((each) => each !== ""));
  if (values.isSet("data-dir") || walDirectories.size > 1) {
    throw new UsageError("--in-place keeps the directories: leave out --data-dir, and give one --wal-dir at most");
  }
  const [walDirectory] = walDirectories;
  const converted = await exportInPlace({
    dataDirectory,
    ...(walDirectory === undefined ? {} : { walDirectory }),
    ...accessOf(values),
  });
  const advice = startAdvice(dataDirectory, walDirectory, "it");
  if (converted === null) writeOut(`${dataDirectory} is etcd's data directory now: ${advice}\n`);
  else
    print(
      "exported",
      converted.summary,
      `${advice}; Quorate's files were moved to ${converted.aside}, and can be deleted`,
    );
}

/** `called` is what the advice calls the data directory. */
function startAdvice(dataDirectory: string, walDirectory: string | undefined, called: string): string {
  return `start etcd ${oldestEtcdFor(dataDirectory, walDirectory)} on ${called} (older versions will not run)`;
}

function optionsOf(values: FlagValues, from: string): Parameters<typeof importEtcd>[0] {
  const walDirectory = values.text("wal-dir");
  const fromWalDirectory = values.text("from-wal-dir");
  return {
    from,
    to: values.text("data-dir"),
    ...(walDirectory === "" ? {} : { walDirectory }),
    ...(fromWalDirectory === "" ? {} : { fromWalDirectory }),
    ...accessOf(values),
  };
}

/** Returns the options of every operation on a data directory: how long to wait for its lock, and where to log. */
function accessOf(values: FlagValues): { timeoutMs: number; log: ReturnType<typeof consoleLog> } {
  return { timeoutMs: timeoutOf(values), log: consoleLog(writeErr) };
}

function print(
  done: string,
  { memberId, clusterId, revision, appliedIndex, lastIndex }: MigrationSummary,
  advice = "never start both: two members of one identity break the cluster",
): void {
  writeOut(
    `${done} member ${memberId.toString(16)} of cluster ${clusterId.toString(16)}: revision ${revision}, ` +
      `applied up to entry ${appliedIndex} of ${lastIndex}\n${advice}\n`,
  );
}

/**
 * Returns how long to wait for the lock on a data directory that a member is using, in milliseconds. 0 means no limit.
 */
export function timeoutOf(values: FlagValues): number {
  return Math.max(0, parseDurationMs(values.text("timeout")) ?? 0);
}
