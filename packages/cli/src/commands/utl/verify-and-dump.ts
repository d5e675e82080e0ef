/** `quorate utl verify` and `dump`: read-only inspection of a stopped member's files. */

import { type DumpRow, InspectedDirectory } from "@quorate/host/offline-tools";
import { quoted } from "@quorate/platform";
import type { Command } from "../../command/command.ts";
import { CommandError, EXIT, UsageError } from "../../command/errors.ts";
import type { Flag } from "../../command/flags.ts";
import { type FlagValues, flag } from "../../command/flags.ts";
import { terminal } from "../../command/terminal.ts";
import { corruptionText, lossLines, revisionsText } from "../../recovery/salvage-report.ts";
import { timeoutOf } from "./offline-commands.ts";

const FLAGS: readonly Flag[] = [
  { ...flag("data-dir", "string", "Required. The data directory of a stopped member"), isRequired: true },
  flag("wal-dir", "string", "Where its WAL is, if not in its data directory"),
];
const PARTS = ["keys", "records", "manifest", "wal"] as const;
/** Output is buffered, and written in chunks of about this size. */
const PIECE_LENGTH = 64 * 1024;

export const verify: Command = {
  name: "verify",
  summary: "Verifies the checksums of all files in a data directory; exits with 1 if any is corrupt",
  flags: FLAGS,
  operandCount: 0,
  async run(values) {
    const isJson = isJsonWanted(values);
    const directory = await open(values);
    const { corruptions, unreadableRevisions, totals } = directory;
    const lines = isJson
      ? [JSON.stringify({ isIntact: corruptions.length === 0, ...totals, corruptions, unreadableRevisions })]
      : [
          ...problemLines(directory),
          `${corruptions.length === 0 ? "intact" : "readable"}: ${totals.records} records up to revision ${totals.revision}, ` +
            `${totals.commits} commits of the manifest, ${totals.entries} entries of the WAL`,
        ];
    terminal().out(Buffer.from(`${lines.join("\n")}\n`));
    failIfCorrupt(directory);
  },
};

export const dump: Command = {
  name: "dump",
  operands: `[${PARTS.join("|")}]`,
  summary: "Prints what can be read of a data directory: its keys (default), its records, its manifest or its WAL",
  flags: FLAGS,
  choices: PARTS,
  async run(values, operands) {
    const part = PARTS.find((each) => each === (operands[0] ?? "keys"));
    if (part === undefined || operands.length > 1) {
      throw new UsageError(`dump takes one of ${PARTS.join(", ")}, and the directory as --data-dir`);
    }
    const lineOf = isJsonWanted(values) ? jsonLine : textLine;
    const directory = await open(values);
    const { out, err, keepOutPrivate } = terminal();
    keepOutPrivate?.();
    let piece = "";
    const print = (row: DumpRow): void => {
      piece += `${lineOf(row)}\n`;
      if (piece.length < PIECE_LENGTH) return;
      out(Buffer.from(piece));
      piece = "";
    };
    const copy = part === "keys" ? directory.dumpKeys(print) : null;
    if (part === "records") directory.dumpRecords(print);
    if (part === "manifest") directory.dumpManifest(print);
    if (part === "wal") directory.dumpWal(print);
    out(Buffer.from(piece));
    const lines = problemLines(directory);
    if (copy?.loss)
      lines.push("The keys are incomplete. A rescue would say:", ...lossLines(copy.loss, copy.recreatedTtlSeconds));
    else if (copy !== null && lines.length > 0) lines.push("No key is lost.");
    for (const line of lines) err(`${line}\n`);
    failIfCorrupt(directory);
  },
};

function open(values: FlagValues): Promise<InspectedDirectory> {
  const dataDirectory = values.text("data-dir");
  const walDirectory = values.text("wal-dir") || `${dataDirectory}/member/wal`;
  return InspectedDirectory.open({ dataDirectory, walDirectory }, timeoutOf(values));
}

function isJsonWanted(values: FlagValues): boolean {
  const format = values.text("write-out");
  if (format === "simple" || format === "json") return format === "json";
  throw new CommandError("this command writes the formats simple and json", { code: EXIT.badFeature });
}

function problemLines({ corruptions, unreadableRevisions }: InspectedDirectory): string[] {
  return [
    ...corruptions.map((each) => `corrupt: ${corruptionText(each)}`),
    ...unreadableRevisions.map((each) => `unreadable in the database: records of ${revisionsText(each)}`),
  ];
}

function failIfCorrupt({ corruptions, advice }: InspectedDirectory): void {
  if (corruptions.length === 0) return;
  const isHarmless = corruptions.every(({ severity }) => severity === "harmless");
  const harmless = "no data is affected: the member starts without these parts, and replaces them when it runs";
  throw new CommandError(`the data directory is corrupt; ${isHarmless ? harmless : advice}`);
}

/** Formats a row as name=value pairs, with bytes and strings quoted as in Go, and IDs in hexadecimal. */
function textLine(row: DumpRow): string {
  const textOf = (value: DumpRow[string]): string => {
    if (value instanceof Uint8Array || typeof value === "string") return quoted(value);
    if (typeof value === "bigint") return BigInt.asUintN(64, value).toString(16);
    return typeof value === "object" ? `[${value.map(textOf).join(",")}]` : String(value);
  };
  return Object.entries(row)
    .map(([name, value]) => `${name}=${textOf(value)}`)
    .join(" ");
}

/**
 * Formats a row as JSON. Bytes are base64, as in etcdctl's JSON. IDs are decimal strings, because many parsers round
 * numbers above 2^53.
 */
function jsonLine(row: DumpRow): string {
  const plainOf = (value: DumpRow[string]): unknown => {
    if (value instanceof Uint8Array)
      return Buffer.from(value.buffer, value.byteOffset, value.length).toString("base64");
    if (typeof value === "bigint") return String(value);
    return typeof value === "object" ? value.map(plainOf) : value;
  };
  return JSON.stringify(Object.fromEntries(Object.entries(row).map(([name, value]) => [name, plainOf(value)])));
}
