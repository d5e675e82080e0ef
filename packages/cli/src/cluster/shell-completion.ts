/** Shell completion for `quorate cluster`, derived from the option tables of its subcommands. */

import { type Output, TERMINAL } from "../command-line/command-tree.ts";
import { type CompletableCommand, handleCompletionRequest } from "../completion/candidates.ts";
import { completeServeFlags } from "../completion/serve-flags.ts";
import { COMPLETION_REQUEST } from "../subcommands.ts";
import { CERTIFICATES_OPTIONS } from "./certificates/certificates-command.ts";
import { CLIENT_OPTIONS } from "./certificates/client-credentials-command.ts";
import { REVOKE_OPTIONS } from "./certificates/revoke-command.ts";
import { ADD_OPTIONS, START_OPTIONS, STOP_OPTIONS } from "./local/member-commands.ts";
import { RESERVED_FLAGS, UP_OPTIONS } from "./local/up-command.ts";
import { INVITE_OPTIONS } from "./membership/join-token-command.ts";
import { REMOVE_OPTIONS, REPLACE_OPTIONS, RESIZE_OPTIONS } from "./membership/membership-commands.ts";
import { ROLL_OPTIONS } from "./membership/rolling-restart-command.ts";
import { WITNESS_OPTIONS } from "./membership/witness-command.ts";
import { completionFlagsOf, type OptionTable } from "./option-parser.ts";
import { MERGE_OPTIONS } from "./recovery/merge-command.ts";
import { RECOVERY_OPTIONS, RESTORE_OPTIONS } from "./recovery/recovery-commands.ts";
import { REJOIN_OPTIONS } from "./recovery/rejoin-command.ts";
import { STATUS_OPTIONS } from "./status/status-command.ts";

export type ClusterCommand =
  | "up"
  | "start"
  | "stop"
  | "add"
  | "remove"
  | "status"
  | "invite"
  | "client"
  | "certificates"
  | "revoke"
  | "replace"
  | "resize"
  | "witness"
  | "rescue"
  | "restore"
  | "merge"
  | "rejoin"
  | "roll";

const OPTIONS: Readonly<Record<ClusterCommand, OptionTable>> = {
  up: UP_OPTIONS,
  start: START_OPTIONS,
  stop: STOP_OPTIONS,
  add: ADD_OPTIONS,
  remove: REMOVE_OPTIONS,
  status: STATUS_OPTIONS,
  invite: INVITE_OPTIONS,
  client: CLIENT_OPTIONS,
  certificates: CERTIFICATES_OPTIONS,
  revoke: REVOKE_OPTIONS,
  replace: REPLACE_OPTIONS,
  resize: RESIZE_OPTIONS,
  witness: WITNESS_OPTIONS,
  rescue: RECOVERY_OPTIONS,
  restore: RESTORE_OPTIONS,
  merge: MERGE_OPTIONS,
  rejoin: REJOIN_OPTIONS,
  roll: ROLL_OPTIONS,
};

/**
 * Prints the completion candidates. `words` are the arguments after `cluster`; `summaryOf` returns a subcommand's
 * description.
 */
export function offerForCluster(
  words: readonly string[],
  summaryOf: (name: ClusterCommand) => string,
  output: Output = TERMINAL,
): void {
  const dashes = words.slice(0, -1).indexOf("--");
  if (words[0] === "up" && dashes >= 0) {
    completeServeFlags(words.slice(dashes + 1), RESERVED_FLAGS, output);
    return;
  }
  const commands = (Object.keys(OPTIONS) as ClusterCommand[]).map(
    (name): CompletableCommand => ({
      name,
      summary: summaryOf(name),
      flags: completionFlagsOf(OPTIONS[name]),
      operands: "",
    }),
  );
  handleCompletionRequest({ name: "cluster", summary: "", commands }, [], [COMPLETION_REQUEST, ...words], output);
}
