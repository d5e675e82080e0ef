/**
 * Simulates `quorate cluster status`, using the members' status reports and the production diagnosis. Also reads the
 * data directories that the command's findings (reported problems) point to.
 */
import { diagnose, type Finding, type ReportedMember } from "@quorate/health";
import type { CopyContents } from "@quorate/lifecycle/disaster-recovery/wal-replay";
import type { Member } from "@quorate/member/testing";
import { idText } from "@quorate/membership";
import { throwIfBroken } from "@quorate/platform";
import { OfflineTools } from "../recovery/offline-tools.ts";
import { keysOf, openSnapshot } from "../recovery/snapshot-file.ts";
import type { Deployment } from "./deployment.ts";
import type { Machine } from "./machine.ts";

/** The contents of a member directory, with its whole WAL applied. */
export interface Copy extends CopyContents {
  readonly file: Buffer;
  readonly keys: ReadonlySet<string>;
}

/**
 * A data directory in which, according to `cluster status`, there are writes that the running cluster lacks. The
 * operator has yet to run `cluster merge`, which copies such writes into the cluster.
 */
export interface UnmergedCopy extends Copy {
  readonly machine: Machine;
  readonly finding: Finding;
}

/**
 * Returns the problems (findings) that `cluster status` would report. The member list comes from the member `asked`.
 */
export function status(deployment: Deployment, asked: Member): readonly Finding[] {
  const members = asked.state.membership
    .members()
    .map(({ id, name, isLearner, peerUrls, clientUrls }): ReportedMember => {
      const server = deployment.machineAt(peerUrls)?.running;
      const report = server?.memberId === id ? server.report() : null;
      const answer =
        report === null
          ? ({ kind: "silent", problem: "connection refused" } as const)
          : ({ kind: "reported", problem: null } as const);
      return {
        id: idText(id),
        name,
        isLearner,
        peerUrls,
        clientUrls,
        report,
        etcdVersion: null,
        roundTripMs: null,
        ...answer,
      };
    });
  const report = { askedId: idText(asked.id), revision: asked.state.store.revision, members, alarms: [] };
  return diagnose(report, deployment.outside.wallMs()).findings;
}

/**
 * Reads the data directories in which, according to `cluster status`, there are writes that the cluster lacks. Each of
 * the `findings` is one problem that the command has reported. A finding identifies the machine to read either by a
 * member ID or by a peer URL in its title.
 */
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
  const reads = machine.directory
    .memberDirectories()
    .map((path) => readCopy(deployment, machine, path).catch(unreadable));
  return (await Promise.all(reads)).filter((copy) => copy !== null);
}

/** Reads a member directory in the state that it has at the time of the call. */
export async function readCopy({ sim }: Deployment, { node }: Machine, path?: string): Promise<Copy> {
  const copy = await new OfflineTools(sim, sim.prngs.get("copies")).readCopy(node.disk, node.member.options, path);
  return { ...copy, keys: new Set(keysOf(openSnapshot(copy.file).store).map(({ key }) => key)) };
}

/** Ignores a read error: a quarantined directory may be corrupt, and a new member's directory may be empty. */
function unreadable(error: unknown): null {
  throwIfBroken(error);
  return null;
}
