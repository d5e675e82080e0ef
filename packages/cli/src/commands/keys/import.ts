/** `quorate import PREFIX FILE`: makes a file (file-state.ts) the desired state (reconcile.ts). */

import type { Plan } from "@quorate/changes";
import { isStateKey } from "@quorate/client/state-keys";
import { latin1Text } from "@quorate/platform/bytes";
import { checkPlanFlags } from "../../command/confirmation.ts";
import { CommandError, EXIT } from "../../command/errors.ts";
import { flag } from "../../command/flags.ts";
import { bytesOf, rangeOfPrefix } from "../../command/input-parsing.ts";
import { FileState } from "../../desired-state/file-state.ts";
import { FORMAT_FLAG, typedFormat } from "../../desired-state/format-flag.ts";
import { limitHeapGrowth } from "../../desired-state/heap-growth.ts";
import { openInput } from "../../desired-state/input-file.ts";
import { placeText, prefixAndPathOf } from "../../desired-state/prefix-operand.ts";
import { PLAN_FLAGS, reconcile } from "../../desired-state/reconcile.ts";
import { withHistoryReader } from "../../history/history-reader.ts";
import { counted, Output } from "../../session/output-format.ts";
import type { Session } from "../../session/session.ts";
import type { CtlCommand } from "../../session/session-command.ts";

const USAGE = "import takes a prefix and a file, as in: quorate import app/ app.yaml";

export const importCommand: CtlCommand = {
  name: "import",
  carriesKeyFile: true,
  outputPolicy: "outlive-reader",
  operands: "<prefix> [file]",
  summary: "Loads a YAML, JSON or .env file under a prefix",
  description: `Makes the keys under a prefix match a file, or else standard input. It shows a diff, asks, and writes only what
differs. Locks and other keys with a lease are left alone. If the diff has become outdated, it writes nothing.

It reads flat and nested YAML and JSON, .env, and the output of "consul kv export" and "etcdctl get -w json".`,
  examples: `quorate import app/ app.yaml --prune
quorate import app/ app.yaml --prune --dry-run --exit-code   # has anything drifted?
quorate export staging/ | quorate import production/ --yes`,
  flags: [
    flag("prune", "bool", "also delete the keys under the prefix that are not in the file", "false"),
    flag("prune-all", "bool", "like --prune, even if that deletes every present key", "false"),
    ...PLAN_FLAGS,
    FORMAT_FLAG,
    flag("strip-prefix", "string", "the beginning of the file's keys that the prefix replaces"),
    flag("include-leased", "bool", "write the keys that have a lease in etcdctl's output, as permanent keys", "false"),
  ],
  async run(session, operands) {
    limitHeapGrowth();

    const typed = session.values;
    const { prefix, path } = prefixAndPathOf(typed, operands, USAGE);
    const mayPruneAll = typed.isTrue("prune-all");
    const prunes = mayPruneAll || typed.isTrue("prune");
    checkPlanFlags(typed);

    const file = new FileState({
      path,
      prefix,
      format: typedFormat(typed),
      strippedPrefix: typed.isSet("strip-prefix") ? bytesOf(typed.text("strip-prefix")) : null,
      includesLeased: typed.isTrue("include-leased"),
    });
    try {
      await readInput(session, path, file);

      // That is what a failed export leaves in a pipe or a file.
      if (file.permanentCount === 0) {
        throw new CommandError("the input has no permanent keys, so nothing was imported or pruned", {
          code: EXIT.badInput,
        });
      }

      const desire = {
        desired: () => file.keys(),
        prunes,
        // An old or missing record would make a periodic job run again, and a queue lose the jobs that are being worked on.
        spares: (key: Uint8Array) => isStateKey(latin1Text(key.subarray(prefix.length))),
        notes: file.notes,
        doubts: [],
        resumeHint: "A rerun finishes it.",
      };
      const checkPlan = (plan: Plan): void => {
        if (!mayPruneAll) refuseUnrelatedInput(plan, prefix);
      };
      await withHistoryReader(session, rangeOfPrefix(prefix), (reader, output) =>
        reconcile({ session, typed, reader: reader!, output, prefix, checkPlan, ...desire }),
      );
    } finally {
      file.close();
    }
  },
};

/** A failed download is often valid input, such as `404: Not Found`, and so is the file of another prefix. */
function refuseUnrelatedInput({ counts }: Plan, prefix: Uint8Array): void {
  // A key with a lease is not written, and expires.
  const keepsSomeKey = counts.same + counts.update > 0;
  if (counts.delete === 0 || keepsSomeKey) return;

  const cause = new Error("check the file and the prefix, or use --prune-all if that is meant");
  const message = `the input shares no key with the ${counted(counts.delete, "permanent key")} ${placeText(prefix)}, so nothing was imported or pruned`;
  throw new CommandError(message, { code: EXIT.badInput, cause });
}

async function readInput(session: Session, path: string | null, file: FileState): Promise<void> {
  const input = openInput(session.io, path, USAGE);
  const output = new Output(session.io, false);
  try {
    await file.read(input, output.counter("reading"));
  } finally {
    output.endProgress();
  }
}
