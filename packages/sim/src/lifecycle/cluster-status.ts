/** `quorate cluster status`, by the members' own reports and the product's diagnosis, and the data directories that its findings point to. */
import { diagnose, type Finding, type ReportedMember } from "@quorate/health";
import type { CopyContents } from "@quorate/lifecycle/disaster-recovery/wal-replay";
import type { Member } from "@quorate/member/testing";
import { idText } from "@quorate/membership";
import { throwIfBroken } from "@quorate/platform";
import { OfflineTools } from "../recovery/offline-tools.ts";
import { keysOf, openSnapshot } from "../recovery/snapshot-file.ts";
import type { Deployment } from "./deployment.ts";
import type { Machine } from "./machine.ts";

/** What a member's directory has, with all of its WAL applied. */
export interface Copy extends CopyContents {
  readonly file: Buffer;
  readonly keys: ReadonlySet<string>;
}

/** A directory on a machine that a finding names as the holder of writes. */
export interface UnmergedCopy extends Copy {
  readonly machine: Machine;
  readonly finding: Finding;
}

/** `asked` gives the list of members. */
export function status(deployment: Deployment, asked: Member): readonly Finding[] {
  const members = asked.state.membership
    .members()
    .map(({ id, name, isLearner, peerUrls, clientUrls }): ReportedMember => {
      const server = deployment.machineAt(peerUrls)?.serving;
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

/** A finding names a machine by its member's id, or by its peer URL in the title. */
export async function unmergedCopiesOf(deployment: Deployment, findings: readonly Finding[]): Promise<UnmergedCopy[]> {
  const unmergedCopies: UnmergedCopy[] = [];
  for (const finding of findings.filter(({ kind }) => kind === "unmerged-writes")) {
    const isNamed = ({ url, server }: Machine): boolean =>
      finding.title.includes(url) || (server !== null && finding.memberId === idText(server.memberId));
    for (const machine of deployment.all.filter(isNamed)) {
      // All are copied at one moment, since the machine may quarantine its member while one is read.
      const reads = machine.directory
        .memberDirectories()
        .map((path) => readCopy(deployment, machine, path).catch(unreadable));
      for (const copy of await Promise.all(reads))
        if (copy !== null) unmergedCopies.push({ ...copy, machine, finding });
    }
  }
  return unmergedCopies;
}

/** Reads the directory as it is at the call. */
export async function readCopy({ sim }: Deployment, { node }: Machine, path?: string): Promise<Copy> {
  const copy = await new OfflineTools(sim, sim.prngs.get("copies")).readCopy(node.disk, node.member.options, path);
  return { ...copy, keys: new Set(keysOf(openSnapshot(copy.file).store).map(({ key }) => key)) };
}

/** A quarantined directory may be corrupt, and a new member's may be empty. */
function unreadable(error: unknown): null {
  throwIfBroken(error);
  return null;
}
