/**
 * Simulates `quorate cluster status`, using the members' status reports and the production diagnosis. Also reads the
 * data directories that the command's findings (reported problems) point to.
 */
import { areOtherHistories } from "@quorate/api";
import { compareLogEnds, diagnose, type Finding, type ReportedMember } from "@quorate/health";
import type { CopyContents } from "@quorate/lifecycle/disaster-recovery/wal-replay";
import { decodeIdentity } from "@quorate/lifecycle/identity/member-identity";
import { nameHistory } from "@quorate/member";
import { MEMBER_DIRECTORY, type Member } from "@quorate/member/testing";
import { idText } from "@quorate/membership";
import type { Store } from "@quorate/mvcc";
import { readSmallFile, throwIfBroken } from "@quorate/platform";
import { OfflineTools } from "../recovery/offline-tools.ts";
import { openSnapshot } from "../recovery/snapshot-file.ts";
import type { Deployment } from "./deployment.ts";
import type { Machine } from "./machine.ts";

const IDENTITY_BYTES_MAX = 64 * 1024;

/** The contents of a member directory, with its whole WAL applied. */
export interface Copy extends CopyContents {
  readonly file: Buffer;
  readonly store: Store;
  /** The nonce of its history, if it records one. */
  readonly nonce?: string | undefined;
}

/** A data directory in which, according to a finding, there are writes that the running cluster lacks. */
export interface UnmergedCopy extends Copy {
  readonly machine: Machine;
  readonly finding: Finding;
}

/** Returns the findings that `cluster status` would report. The member list comes from the member `asked`. */
export function status(deployment: Deployment, asked: Member): readonly Finding[] {
  const members = asked.state.membership.members().map((member): ReportedMember => {
    const server = deployment.machineAt(member.peerUrls)?.running;
    const answer = server?.memberId === member.id ? server.report() : null;
    const report = areOtherHistories(answer?.history, nameHistory(asked.options.identity)) ? null : answer;
    const listed = { ...member, id: idText(member.id), report, etcdVersion: null, roundTripMs: null };
    if (report === null) return { ...listed, kind: "silent", problem: "connection refused" };
    return { ...listed, kind: "reported", problem: null };
  });
  const report = { askedId: idText(asked.id), revision: asked.state.store.revision, members, alarms: [] };
  return diagnose(report, deployment.outside.wallMs()).findings;
}

/** Reads the data directories of the machines that the findings of unmerged writes name, by member ID or peer URL. */
export async function unmergedCopiesOf(deployment: Deployment, findings: readonly Finding[]): Promise<UnmergedCopy[]> {
  const unmergedCopies: UnmergedCopy[] = [];
  for (const finding of findings.filter(({ kind }) => kind === "unmerged-writes")) {
    const isNamed = ({ url, server }: Machine): boolean =>
      finding.title.includes(url) || (server !== null && finding.memberId === idText(server.memberId));
    for (const machine of [...deployment.all, ...deployment.observerMachines].filter(isNamed)) {
      for (const copy of await readAllCopies(deployment, machine)) unmergedCopies.push({ ...copy, machine, finding });
    }
  }
  return unmergedCopies;
}

/** Reads the machine's current and quarantined member directories. */
export async function readAllCopies(deployment: Deployment, machine: Machine): Promise<Copy[]> {
  // Start all reads before awaiting any, so that all directories are copied at the same instant. Otherwise the machine
  // could move its member's directory into quarantine between two reads.
  const read = (path: string) => readCopy(deployment, machine, path).catch(throwIfBroken);
  // A quarantined directory may be corrupt, and a new member's directory may be empty.
  return (await Promise.all(machine.directory.memberDirectories().map(read))).flatMap((copy) => copy ?? []);
}

/** Reads a member directory in the state that it has at the time of the call. */
export async function readCopy({ sim }: Deployment, { node }: Machine, path?: string): Promise<Copy> {
  const identity = readSmallFile(node.disk, `${path ?? MEMBER_DIRECTORY}/identity`, IDENTITY_BYTES_MAX);
  const nonce = identity === null ? undefined : decodeIdentity(identity)?.nonce;
  const copy = await new OfflineTools(sim, sim.prngs.get("copies")).readCopy(node.disk, node.member.options, path);
  return { ...copy, nonce, store: openSnapshot(copy.file).store };
}

/** Returns the machine whose member has the most up-to-date WAL. */
export function mostRecentOf(machines: readonly Machine[]): Machine {
  const endOf = ({ node }: Machine) => node.member.consensus.lastEntry;
  return machines.reduce((a, b) => (compareLogEnds(endOf(b), endOf(a)) > 0 ? b : a));
}
