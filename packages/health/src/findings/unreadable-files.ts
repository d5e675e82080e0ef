/** The finding about a file that a running member cannot read. */
import type { ReportedMember, UnreadableFile } from "../report.ts";
import { type Finding, finding, namedReportsOf } from "./finding.ts";

const EFFECTS: Readonly<Record<UnreadableFile["holds"], string>> = {
  "ca-key": "The member cannot issue or renew certificates.",
  "unmerged-writes":
    "It may name writes that the cluster lacks. If it is beyond repair, merge any data from before a recovery, and move it away.",
  "dismissed-writes": "Merged or dismissed writes may be reported again. If it is beyond repair, move it away.",
  "backup-timelines":
    "It says which backups have this cluster's writes, so delete none meanwhile. If it is beyond repair, move it away.",
};

export function unreadableFileFindings(members: readonly ReportedMember[]): Finding[] {
  return namedReportsOf(members).flatMap(({ id: memberId, name, unreadableFiles = [] }) =>
    unreadableFiles.map(({ holds, path, problem }) =>
      finding("file-unreadable", `${name} cannot read ${path}: ${problem}.`, { effect: EFFECTS[holds], memberId }),
    ),
  );
}
