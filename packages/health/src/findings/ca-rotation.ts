/** Findings about the built-in CA's key: no voter holds it, or a rotation is due, is unfinished, or still accepts old clients. */
import { nameOf, type ReportedMember, type SelfReport } from "../report.ts";
import type { CaReport } from "../security-reports.ts";
import { quorumOf } from "../votes.ts";
import { type Finding, finding, memberWord } from "./finding.ts";

const ROTATE = "certificates --rotate-ca";
const NEW_CA =
  'If no copy is left, stop the clients, save a snapshot, stop all members, and run "quorate cluster restore SNAPSHOT" on one machine, which creates a new CA.';

export function caRotationFindings(members: readonly ReportedMember[]): Finding[] {
  const report = caReportOf(members);
  if (report === undefined) return [];
  // The other findings recommend commands that need the key.
  const obstacle = keyMissingFinding(members) ?? blockedRotationFinding(members);
  if (obstacle !== null) return [obstacle];
  const { phase, waitingMembers, removedKeyHolders } = report;
  if (phase === "trust" || phase === "reissue") {
    const joining = phase === "trust" ? "No machine can join until it has advanced. " : "";
    const title = `The rotation of the CA is unfinished${waitingMembers.length > 0 ? `: it waits for ${waitingMembers.join(", ")}` : ""}.`;
    const advice = `${joining}It continues by itself while most voters run, so start or replace those that are down. To follow or resume it, run this on the machine of a voter.`;
    const brief = {
      advice: `It continues by itself while most voters run${joining && ", and no machine can join meanwhile"}: start or replace any that is down. To follow or resume it, run this on the machine of a voter:`,
    };
    return [finding("ca-rotation", title, { advice, brief, clusterCommand: ROTATE })];
  }
  const found: Finding[] = removedKeyHolders.length === 0 ? [] : [keyLeftFinding(removedKeyHolders)];
  if (members.some(({ report }) => report?.ca?.missesRotation)) {
    const title = "A returning member has a newer CA: this cluster has missed a rotation.";
    const effect = "The replaced CA is valid here, except for client files from before the recovery.";
    const advice =
      'On the machine of a voter, rotate the CA, issue new files with "quorate cluster client", and then drop the old clients.';
    const clusterCommand = phase === "retired" ? "certificates --drop-old-clients" : ROTATE;
    found.push(finding("ca-rotation-missed", title, { advice: `${effect} ${advice}`, clusterCommand }));
  }
  if (waitingMembers.length > 0) {
    const title = `The rotation of the CA is unfinished on ${waitingMembers.join(", ")}, where the old CA key is still stored.`;
    const advice =
      "A member completes it by itself when it starts. If it does not, its log output says why, or that of the other members if they reject its certificate.";
    found.push(finding("ca-rotation", title, { advice }));
  }
  if (phase === "retired") {
    found.push(
      finding("ca-old-clients", "Client certificates of the old CA are still accepted.", {
        advice:
          "A holder of the old CA key can issue more of them. Renew the client files, and then run this on the machine of a voter, which lists the old clients before it asks.",
        clusterCommand: "certificates --drop-old-clients",
      }),
    );
  }
  return found;
}

/**
 * Returns the way out if a rotation admits no new member until most voters have the new key, while half of them are down.
 * The others have a quorum only through a witness, which stores no key. Otherwise returns null.
 */
export function blockedRotationFinding(members: readonly ReportedMember[]): Finding | null {
  if (caReportOf(members)?.phase !== "trust") return null;
  const down = members.filter(({ isLearner, kind }) => !isLearner && kind === "silent");
  const { voters, reachable, needed } = quorumOf(members);
  if (2 * down.length < voters || reachable < needed) return null;
  const title = `The rotation of the CA waits for ${down.map(nameOf).join(" or ")}, and no machine can join until it has advanced.`;
  const advice =
    `Start ${nameOf(down[0]!)} if you can. If it is lost for good, remove it with the command below. On the machine of a voter, ` +
    `"quorate cluster ${ROTATE}" then completes the rotation, and "quorate cluster invite" lets a new machine join.`;
  const brief = { advice: `Start ${nameOf(down[0]!)} if you can. If it is lost for good, remove it:` };
  return finding("ca-rotation", title, { advice, brief, clusterCommand: `remove ${memberWord(down[0]!, members)}` });
}

/** False also if the member is down, does not report its keys, or cannot read them. */
function holdsNoKey({ report }: ReportedMember): boolean {
  if (report?.unreadableFiles?.some(({ holds }) => holds === "ca-key")) return false;

  const heldKeys = report?.ca?.heldKeys;
  return heldKeys !== undefined && !Object.values(heldKeys).includes(true);
}

/** Returns the advice to copy the CA key back if every voter reports that it lacks the key, and otherwise null. */
export function keyMissingFinding(members: readonly ReportedMember[]): Finding | null {
  const report = caReportOf(members);
  if (report === undefined || !members.every((each) => each.isLearner || holdsNoKey(each))) return null;
  const { removedKeyHolders } = report;
  const names = removedKeyHolders.length > 0 ? ` (${removedKeyHolders.join(", ")})` : "";
  const title = "No voter holds the CA key, so no certificate can be issued or renewed, and no machine can join.";
  const copy = `Copy authority/authority*.key from the data directory of a removed voter${names} into that of one voter, before you wipe its disk.`;
  return finding("ca-key-missing", title, {
    advice: `${copy} The member's user must be able to read them. No restart is needed. ${NEW_CA}`,
    brief: { advice: `${copy} ${NEW_CA}` },
  });
}

/** Returns the advice to rotate the CA because the removed voters with these names may have its key. */
export function keyLeftFinding(names: readonly string[]): Finding {
  const who = names.length === 1 ? `The removed voter ${names[0]} has` : `The removed voters ${names.join(", ")} have`;
  return finding("ca-key-left", `${who} not confirmed the deletion of the CA key.`, {
    effect: "An attacker who gets such a disk can issue certificates for this cluster.",
    clusterCommand: ROTATE,
  });
}

/** Returns the report that is furthest ahead, because members learn of each step at slightly different times. */
export function caReportOf(
  members: readonly { readonly report: Pick<SelfReport, "ca"> | null }[],
): CaReport | undefined {
  const phases = ["none", "trust", "reissue", "retired", "dropped"];
  return members
    .flatMap(({ report }) => report?.ca ?? [])
    .sort(
      (a, b) =>
        b.rotationCount - a.rotationCount ||
        phases.indexOf(b.phase) - phases.indexOf(a.phase) ||
        a.waitingMembers.length - b.waitingMembers.length ||
        b.removedKeyHolders.length - a.removedKeyHolders.length,
    )[0];
}
