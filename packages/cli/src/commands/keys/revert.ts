/** `quorate revert PREFIX --to …`: makes a past moment (past-state.ts) the desired state (reconcile.ts). */

import { checkPlanFlags } from "../../command/confirmation.ts";
import { CommandError, UsageError } from "../../command/errors.ts";
import { flag } from "../../command/flags.ts";
import { rangeOfPrefix } from "../../command/input-parsing.ts";
import { stateAt } from "../../desired-state/past-state.ts";
import { prefixOf } from "../../desired-state/prefix-operand.ts";
import { PLAN_FLAGS, reconcile } from "../../desired-state/reconcile.ts";
import { namesBackups, typedMoment } from "../../desired-state/state-request.ts";
import { SOURCE_FLAGS } from "../../history/backup-selection.ts";
import { withHistoryReader } from "../../history/history-reader.ts";
import { ENCRYPTION_FLAG, KUBECTL_FLAGS, refuseWithoutKubectl } from "../../object-decoding/object-flags.ts";
import type { CtlCommand } from "../../session/session-command.ts";

export const revert: CtlCommand = {
  name: "revert",
  outputPolicy: "outlive-reader",
  operands: "<prefix> --to <time>",
  summary: "Takes a prefix back to a past moment",
  description: `Takes the keys under a prefix back to a past moment: changed and deleted keys get their old values, and
keys that were created since are deleted. It shows a diff, and asks. Locks and other keys with a lease are
left alone. If the diff has become outdated, it writes nothing.

Where the history is compacted it reads the members' backups. With --from it reads only what that names.
What cannot be shown to be this cluster's past needs --allow-incomplete.

Kubernetes' objects must be changed through their API server. --kubectl does that for one object or
namespace, with your kubectl and kubeconfig (docs/guides/undelete-kubernetes.md).`,
  examples: `quorate revert app/ --to 14:05
quorate revert app/ --to 1h --dry-run
quorate revert app/ --to 5119            # a revision
quorate revert app/ --from snapshot.db
quorate revert /registry/ --namespace shop --to 14:05 --kubectl`,
  flags: [
    flag("to", "string", 'the moment: a time such as 14:05, 1h or "2026-12-24 18:00:30", or a revision'),
    ...PLAN_FLAGS,
    ...SOURCE_FLAGS,
    ...KUBECTL_FLAGS,
  ],
  async run(session, operands) {
    const typed = session.values;
    const prefix = prefixOf(typed, operands, "revert takes one prefix");
    const moment = typedMoment(typed, "to");
    if (moment === null && !namesBackups(typed))
      throw new UsageError("say to which moment, as in --to 14:05 or --to 1h");
    checkPlanFlags(typed);

    refuseWithoutKubectl(typed, "namespace", "kube-context", ENCRYPTION_FLAG.name);
    if (typed.isTrue("kubectl"))
      return (await import("../../kubernetes/revert-objects.ts")).revertObjects(session, operands[0] ?? "", moment);

    const range = rangeOfPrefix(prefix);
    await withHistoryReader(session, range, async (reader, output) => {
      if (reader === null) throw new CommandError("nothing was changed, because that needs a running member");

      const past = await stateAt({ session, reader, output, range, moment, flagName: "to" });
      try {
        // A relative time would mean another moment later.
        const resumeHint = `The same command with --to ${past.revision} finishes it.`;
        const desire = { desired: past.keys, prunes: true, notes: past.notes, doubts: await past.doubts(), resumeHint };
        await reconcile({ session, typed, reader, output, prefix, ...desire });
      } finally {
        past.close();
      }
    });
  },
};
