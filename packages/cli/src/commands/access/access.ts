/** `quorate access`: users, roles and limits as a file (docs/reference/access-file.md), and suspensions. */
import { decodeAccess, isTemporaryRole, ROOT } from "@quorate/changes/access";
import { applyAccess } from "../../access/apply-access.ts";
import { readClusterAccess } from "../../access/cluster-access.ts";
import { writeAccessFile } from "../../access/file-writer.ts";
import { authOffNote, suspensionNotes } from "../../access/plan-text.ts";
import { resumeUser, suspendUser } from "../../access/suspension.ts";
import { CONFIRMATION_FLAGS, checkPlanFlags, exitCodeFlag } from "../../command/confirmation.ts";
import { UsageError } from "../../command/errors.ts";
import { flag } from "../../command/flags.ts";
import { explainReadError, inputError, openInput } from "../../desired-state/input-file.ts";
import { Output, outputOfSession } from "../../session/output-format.ts";
import { type CtlCommand, type CtlGroup, onlyOperand } from "../../session/session-command.ts";

const APPLY_USAGE = "access apply takes one file, as in: quorate access apply access.yaml";

const exportCommand: CtlCommand = {
  name: "export",
  writesYaml: true,
  summary: "Prints all users and roles as an access file",
  description: `Prints all users and roles, with their permissions and limits, as YAML that "quorate access apply" reads. It has
no passwords.`,
  examples: "quorate access export > access.yaml",
  async run(session, operands) {
    if (operands.length > 0) throw new UsageError("access export takes no arguments, and prints to standard output");
    // Only the typed flag counts, so that a leftover ETCDCTL_WRITE_OUT changes no file in git.
    if (!["simple", "yaml"].includes(session.values.text("write-out")))
      throw new UsageError("access export prints only YAML");

    const stored = await readClusterAccess(await session.connect());
    const output = new Output(session.io, false);
    output.text(writeAccessFile(decodeAccess(stored)));

    const notes = suspensionNotes(stored);
    if (stored.roles.keys().some(isTemporaryRole))
      notes.push("An apply was interrupted, or still runs: this is its halfway state.");
    if (!stored.isAuthEnabled) notes.push(authOffNote(stored.users.has(ROOT)));
    for (const note of notes) output.notice(note);
  },
};

const applyCommand: CtlCommand = {
  name: "apply",
  outputPolicy: "outlive-reader",
  operands: "<file>",
  summary: "Makes the users and roles match an access file",
  description: `Makes each role and user in the file exactly as written; - is standard input. It shows a diff, asks, and changes only
what differs. If it is interrupted, nobody has more than the old or the new state allows, and a rerun finishes it.

  roles:
    pay: { write: [pay/], limits: { storage: 500MB, requests: 2000/s, watches: 10000, leases: 5000 } }
    ci: { read: [pay/, ads/] }
    oncall: { observe: true }
  users:
    root: [root]
    pay-service: [pay]
    ann: [oncall, ci]`,
  examples: `quorate access apply access.yaml --prune
quorate access apply access.yaml --prune --dry-run --exit-code   # has anything drifted?`,
  flags: [
    flag("prune", "bool", "also delete the users and roles that are not in the file, except root", "false"),
    ...CONFIRMATION_FLAGS,
    exitCodeFlag("user or role"),
  ],
  async run(session, operands) {
    const operand = onlyOperand(operands, APPLY_USAGE);
    if (operand === "") throw new UsageError("the file's name is empty");
    checkPlanFlags(session.values);

    // The YAML library is loaded only here.
    const { readAccessFile } = await import("../../access/file-reader.ts");
    const path = operand === "-" ? null : operand;
    const wanted = await readAccessFile(openInput(session.io, path, APPLY_USAGE)).catch((error: unknown) => {
      throw explainReadError(path, error);
    });
    const prunes = session.values.isTrue("prune");
    if (prunes && wanted.roles.size + wanted.users.size === 0) {
      throw inputError(
        path,
        null,
        "it has no role and no user, so nothing was pruned",
        "`users: { root: [root] }` prunes all others",
      );
    }

    await session.connect();
    await applyAccess({ session, output: outputOfSession(session), wanted, prunes });
  },
};

const suspendCommand: CtlCommand = {
  name: "suspend",
  operands: "<user>",
  summary: "Denies a user's requests until it is resumed",
  description: `Denies the requests of a user, and ends its watches. Its leases expire, because it cannot renew them. It keeps its
roles, password and client files, so "quorate access resume" takes it back. "quorate access apply" never does.`,
  async run(session, operands) {
    const user = onlyOperand(operands, "access suspend takes one user");
    for (const line of await suspendUser(session, user)) session.printLine(line);
  },
};

const resumeCommand: CtlCommand = {
  name: "resume",
  operands: "<user>",
  summary: "Ends a user's suspension",
  async run(session, operands) {
    const user = onlyOperand(operands, "access resume takes one user");
    for (const line of await resumeUser(session, user)) session.printLine(line);
  },
};

export const ACCESS: CtlGroup = {
  name: "access",
  carriesKeyFile: true,
  summary: "Keeps users, roles and limits in a file, and suspends users",
  commands: [exportCommand, applyCommand, suspendCommand, resumeCommand],
};
