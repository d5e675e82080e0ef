/**
 * `quorate export PREFIX`: prints the keys at one moment (past-state.ts) as a key file. All keys are read before the first
 * byte is printed, so that neither a slow reader nor a refusal leaves half an export.
 */

import { FORMATS, type Format } from "@quorate/key-files/key-file";
import { KeyFileWriter, refusalOf } from "@quorate/key-files/writer";
import { CommandError } from "../../command/errors.ts";
import { type FlagValues, flag } from "../../command/flags.ts";
import { rangeOfPrefix } from "../../command/input-parsing.ts";
import { FORMAT_FLAG, typedFormat } from "../../desired-state/format-flag.ts";
import { limitHeapGrowth } from "../../desired-state/heap-growth.ts";
import { stateAt } from "../../desired-state/past-state.ts";
import { ALL_KEYS_FLAG, placeText, prefixOf } from "../../desired-state/prefix-operand.ts";
import { type PastState, typedMoment } from "../../desired-state/state-request.ts";
import { SOURCE_FLAGS } from "../../history/backup-selection.ts";
import type { Version } from "../../history/external-sort.ts";
import { withHistoryReader } from "../../history/history-reader.ts";
import { counted, displayText, type Output } from "../../session/output-format.ts";
import type { CtlCommand } from "../../session/session-command.ts";

export const exportCommand: CtlCommand = {
  name: "export",
  carriesKeyFile: true,
  writesYaml: true,
  operands: "<prefix>",
  summary: "Prints the keys under a prefix as YAML, JSON or .env",
  description: `Prints the keys under a prefix at one revision, sorted, and without the prefix. "quorate import" reads the result.
YAML holds any key and value. Keys with a lease are left out, because an import would make them permanent.`,
  examples: `quorate export app/ > app.yaml
quorate export app/ --format env > .env
quorate export app/ --at 14:05
quorate export app/ --from snapshot.db`,
  flags: [
    { ...FORMAT_FLAG, help: `${FORMATS.join(", ")} (default: yaml)` },
    flag("at", "string", 'a past moment: a time such as 14:05, 1h or "2026-12-24 18:00:30", or a revision'),
    flag("include-leased", "bool", "also print keys with a lease, as if they were permanent", "false"),
    ALL_KEYS_FLAG,
    ...SOURCE_FLAGS,
  ],
  async run(session, operands) {
    limitHeapGrowth();

    const typed = session.values;
    const prefix = prefixOf(typed, operands, "export takes one prefix, as in: quorate export app/ > app.yaml");
    const moment = typedMoment(typed, "at");
    const selection = { prefix, format: formatOf(typed), includesLeased: typed.isTrue("include-leased") };
    const range = rangeOfPrefix(prefix);

    const work: Parameters<typeof withHistoryReader>[2] = async (reader, output) => {
      const state = await stateAt({ session, reader, output, range, moment, flagName: "at" });
      try {
        checkFormat(state, selection);
        session.io.keepOutPrivate?.();
        if (moment !== null || typed.isSet("from")) output.notice(state.notes.join("\n"));

        const { printedCount, leasedCount } = print(state, selection, session.io.isOutShown === true, output);
        if (leasedCount > 0) output.notice(`Left out ${counted(leasedCount)} with a lease (see --include-leased).`);
        else if (printedCount === 0) output.notice(`There are no keys ${placeText(prefix)}.`);
      } finally {
        state.close();
      }
    };
    await withHistoryReader(session, range, work, true);
  },
};

interface Selection {
  readonly prefix: Uint8Array;
  readonly format: Format;
  readonly includesLeased: boolean;
}

const CHUNK_CHARACTERS = 64 * 1024;

/** A leftover ETCDCTL_WRITE_OUT must not change a file in git, so only the typed `-w json` counts. */
function formatOf(typed: FlagValues): Format {
  return typedFormat(typed) ?? (typed.text("write-out") === "json" ? "json" : "yaml");
}

function isSelected({ lease }: Version, { includesLeased }: Selection): boolean {
  return lease === 0n || includesLeased;
}

function checkFormat(state: PastState, selection: Selection): void {
  const { format, prefix } = selection;
  if (format === "yaml") return;

  for (const version of state.keys()) {
    const why = isSelected(version, selection)
      ? refusalOf(format, version.key.subarray(prefix.length), version.value)
      : null;
    if (why === null) continue;

    const cause = new Error("--format yaml holds any key and value");
    throw new CommandError(`${displayText(version.key)} cannot be exported as ${format}: ${why}`, { cause });
  }
}

function print(
  state: PastState,
  selection: Selection,
  isOnTerminal: boolean,
  output: Output,
): { readonly printedCount: number; readonly leasedCount: number } {
  const { format, prefix } = selection;
  const writer = new KeyFileWriter(format, prefix);
  const counts = { printedCount: 0, leasedCount: 0 };
  output.endProgress();

  let chunk = writer.begin();
  for (const version of state.keys()) {
    if (!isSelected(version, selection)) {
      counts.leasedCount++;
      continue;
    }

    counts.printedCount++;
    chunk += writer.entry(version.key.subarray(prefix.length), version.value);
    if (chunk.length < CHUNK_CHARACTERS) continue;

    output.text(chunk);
    chunk = "";
    if (!isOnTerminal) output.progress(() => `writing: ${counted(counts.printedCount)}`);
  }

  output.endProgress();
  output.text(chunk + writer.end());
  return counts;
}
