/** The finding about a file that a running member cannot read. */
import { FINDINGS } from "../finding-table.ts";
import type { ReportedMember, UnreadableFile } from "../report.ts";
import { type Finding, finding, namedReportsOf } from "./finding.ts";

const MOVE_AWAY = "If it is beyond repair, move it away.";
const ADVICE: Readonly<Record<UnreadableFile["holds"], { readonly effect: string; readonly lastResort?: string }>> = {
  "ca-key": { effect: "The member cannot issue or renew certificates." },
  "unmerged-writes": {
    effect: "It may name writes that the cluster lacks, and data that is quarantined meanwhile is only logged.",
    lastResort: "If it is beyond repair, merge any data from before a recovery, and move it away.",
  },
  "dismissed-writes": { effect: "Merged or dismissed writes may be reported again.", lastResort: MOVE_AWAY },
  "backup-timelines": {
    effect: "It says which backups have this cluster's writes, so delete none meanwhile.",
    lastResort: MOVE_AWAY,
  },
};

export function unreadableFileFindings(members: readonly ReportedMember[]): Finding[] {
  const [, remedy] = FINDINGS["file-unreadable"];
  return namedReportsOf(members).flatMap(({ id: memberId, name, unreadableFiles = [] }) =>
    unreadableFiles.map(({ holds, path, problem }) => {
      const { effect, lastResort = "" } = ADVICE[holds];
      const brief = { advice: `${effect} ${remedy}` };
      const advice = `${brief.advice} ${lastResort}`.trimEnd();
      return finding("file-unreadable", `${name} cannot read ${path}: ${problem}.`, { advice, brief, memberId });
    }),
  );
}
