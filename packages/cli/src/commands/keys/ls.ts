/** `quorate ls [PREFIX]`: lists one level of keys at one revision. */
import { CompactedError } from "@quorate/client";
import { type Cluster, methods } from "@quorate/client/cluster";
import { RangeReader } from "@quorate/client/range-reader";
import { CommandError, EXIT, UsageError } from "../../command/errors.ts";
import { flag } from "../../command/flags.ts";
import { bytesOf, rangeOfPrefix } from "../../command/input-parsing.ts";
import { HistoryReader } from "../../history/history-reader.ts";
import { longFormat, shortFormat } from "../../ls/formats.ts";
import { type Entry, levelOf, SLASH } from "../../ls/level.ts";
import { explainDenial, isDenied, nullIfDenied } from "../../ls/permissions.ts";
import { displayText, Output } from "../../session/output-format.ts";
import type { Session } from "../../session/session.ts";
import type { CtlCommand } from "../../session/session-command.ts";

export const ls: CtlCommand = {
  name: "ls",
  operands: "[prefix]",
  summary: "Lists one level of keys",
  description: `Lists the keys under a prefix like the files of a folder: keys with a further slash are shown once, as
their common prefix. Without a prefix, it lists the top level.

"quorate ls app" lists the key app and the level under app/. If neither exists, it lists the names that
begin with app.

"quorate get --prefix --keys-only PREFIX" lists all levels.`,
  examples: `quorate ls
quorate ls app/
quorate ls app/ -l        # with size, TTL, time and author
quorate ls app/ -w json   # a line of JSON for each entry`,
  flags: [
    flag("long", "bool", "show each key's size and TTL, and the time and author of its last change", "false", "l"),
  ],
  async run(session, operands) {
    if (operands.length > 1) throw new UsageError("ls takes at most one prefix");

    const prefix = Buffer.from(bytesOf(operands[0] ?? ""));
    try {
      await list(session, prefix);
    } catch (error) {
      if (isDenied(error)) throw await explainDenial(session, error, prefix);
      if (!(error instanceof CompactedError)) throw error;
      throw new CommandError("the list is incomplete, because its revision was compacted: run this again");
    }
  },
};

/** Entries are held back until there are this many, so that a short table is aligned as a whole. */
const BATCH_ENTRIES_MIN = 100;

async function list(session: Session, name: Buffer): Promise<void> {
  const cluster = await session.connect();
  const output = outputFor(session);

  // The header comes from a read of one key in the folder, which a role for that folder allows.
  const reader = new HistoryReader(cluster, rangeOfPrefix(folderOf(name)));
  const { revision } = await reader.header();
  const print = session.values.isTrue("long") ? longFormat(output, reader, revision) : shortFormat(output);

  let isEmpty = true;
  let waiting: Entry[] = [];
  for await (const entries of entriesOf(cluster, name, revision)) {
    isEmpty = false;
    waiting = waiting.concat(entries);
    if (waiting.length < BATCH_ENTRIES_MIN) continue;

    await print(waiting);
    waiting = [];
  }
  await print(waiting);

  if (isEmpty) session.notice(name.length === 0 ? "there are no keys" : `no keys found under ${displayText(name)}`);
  output.explain();
}

function outputFor({ printer: { format }, io }: Session): Output {
  if (format === "simple" || format === "json") return new Output(io, format === "json");

  const cause = new Error("--write-out takes simple, json here");
  throw new CommandError(`${format} not supported as output format`, { code: EXIT.badFeature, cause });
}

/** Returns `name` with a final slash, unless it is empty. */
function folderOf(name: Buffer): Buffer {
  const isFolder = name.length === 0 || name.at(-1) === SLASH;
  return isFolder ? name : Buffer.concat([name, Buffer.of(SLASH)]);
}

/** Yields what the operand `name` stands for, in non-empty batches. */
async function* entriesOf(cluster: Cluster, name: Buffer, revision: number): AsyncGenerator<Entry[]> {
  const options = { revision, keysOnly: true, streamsFromStart: true };
  const levelUnder = (prefix: Buffer) => levelOf(new RangeReader(cluster, rangeOfPrefix(prefix), options), prefix);

  const folder = folderOf(name);
  if (folder.equals(name)) return yield* levelUnder(folder);

  // A role for "app/" covers neither the key "app" nor the other names that begin with it.
  const exact = await cluster.call(methods.range, { key: name, revision, countOnly: true }).catch(nullIfDenied);
  let isFound = exact !== null && exact.count > 0;
  if (isFound) yield [{ name, type: "key" }];

  for await (const entries of levelUnder(folder)) {
    isFound = true;
    yield entries;
  }

  const mayReadName = exact !== null;
  if (!isFound && mayReadName) yield* levelUnder(name);
}
