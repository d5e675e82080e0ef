/**
 * Reports unmerged writes. They arise when disaster recovery creates this cluster to replace an old cluster, but the
 * old cluster keeps running and acknowledges more writes. This cluster lacks those writes until an operator copies them
 * over with `cluster merge`.
 */
import { compareLogEnds, hasOwnCa, type ReportedMember, type UnmergedWrites } from "../report.ts";
import { asWord, type Finding, finding } from "./finding.ts";

/**
 * Returns one warning for each old cluster that holds writes which this cluster lacks, for example because it kept
 * running after disaster recovery had replaced it. The warning advises running `cluster merge` on the old cluster's
 * member with the most up-to-date Raft log.
 */
export function unmergedWritesFindings(members: readonly ReportedMember[]): Finding[] {
  const all = members
    .flatMap(({ report }) => report?.unmerged ?? [])
    .sort((a, b) => compareLogEnds(b.lastEntry, a.lastEntry));
  const endpoint = members.find(({ kind, isLearner }) => kind === "reported" && !isLearner)?.clientUrls[0];
  // If this cluster was started with etcd's flags (it has no built-in CA), add --endpoints to the suggested command.
  // Without that flag the command would use the default endpoint, where this cluster may not listen, and another
  // cluster may.
  const target = hasOwnCa(members) ? "" : ` --endpoints=${asWord(endpoint, "URL")}`;
  const ofSameCluster = ({ clusterId, leftAtMs, nonce, rescue }: UnmergedWrites): UnmergedWrites[] =>
    all
      .filter((each) => each.clusterId === clusterId && each.nonce === nonce)
      .filter((each) => each.leftAtMs === leftAtMs && each.rescue.first === rescue.first);
  const best = all.filter((each) => each === ofSameCluster(each)[0]);
  return best.map((record) => {
    const { peerUrl, rescue, cause } = record;
    const records = ofSameCluster(record);
    if (cause === "split") return quarantinedFinding(records.find(({ forRoot }) => forRoot) ?? records[0]!, target);
    const holders = [...new Set(records.map((each) => each.peerUrl))].join(" and ");
    const revision = Math.max(...records.map((each) => each.revision));
    const beside =
      cause === "secondBootstrap"
        ? "A machine that had lost its disk began a second cluster"
        : `The old cluster kept running alongside the ${cause === "force" ? "forced" : "rescued"} one`;
    const title =
      cause === "secondRecovery"
        ? `Another rescue or restore made a second cluster, which has stopped. The writes that it rescued or acknowledged are missing here: its revisions up to ${revision} or later are held by ${holders}.`
        : revision > rescue.shared
          ? `${beside}, and acknowledged writes that are missing here: its revisions ` +
            `${rescue.shared + 1} to ${revision} or later are held by ${holders}.`
          : records.some((each) => each.hasAuthChanges)
            ? `${beside}, and changed users or roles. Those changes are missing here, and held by ${holders}.`
            : `The old cluster may have acknowledged writes that are missing here: WAL entries after its revision ${rescue.shared} ` +
              `are held by ${holders}.`;
    const isUnverified = records.some((each) => each.isUnverified);
    const hasRotated = members.some(({ report }) => report?.ca?.rotationCount || report?.ca?.missesRotation);
    const needsFile = hasRotated || (isUnverified && hasOwnCa(members));
    const remoteCommand = `cluster merge --endpoints=${asWord(endpoint, "URL")}${needsFile ? " --client-file=root.pem" : ""}`;
    const advice =
      "Keep those data directories. " +
      (needsFile ? `Run "quorate cluster client root" on a voter's machine, and copy root.pem to the old one. ` : "") +
      `On the machine of ${peerUrl}, this lists the changes and offers to apply them: ` +
      `"quorate ${remoteCommand}". ` +
      (isUnverified
        ? "That member's certificate is no longer accepted, so only its data directory proves what it holds. Give no client file to a machine that may be in other hands."
        : "With --dismiss it discards them.") +
      ` If those directories are lost for good, run "quorate cluster merge --dismiss${target}" on a voter's machine.`;
    const isCertain =
      cause === "secondRecovery" || revision > rescue.shared || records.some((each) => each.hasAuthChanges);
    const step = needsFile
      ? `If you trust the machine of ${peerUrl}, copy there the root.pem of a voter's "quorate cluster client root", and merge:`
      : `On the machine of ${peerUrl}, this lists the changes and offers to apply them:`;
    const brief = {
      title: `Another cluster's acknowledged writes ${isCertain && !isUnverified ? "are" : "may be"} missing here; its data is at ${holders}.`,
      advice: `Keep that data; only if it is lost for good, run "quorate cluster merge --dismiss${target}" at a voter. ${step}`,
      remoteCommand,
    };
    return finding("unmerged-writes", title, { advice, brief });
  });
}

function quarantinedFinding(
  { peerUrl, revision, lastEntry, rescue, forRoot }: UnmergedWrites,
  target: string,
): Finding {
  const held =
    lastEntry.index === 0
      ? "Its data could not be read, and may hold acknowledged writes that are missing here"
      : revision > rescue.shared
        ? `It acknowledged writes up to its revision ${revision}, which are missing here`
        : "It changed users or roles, and those changes are missing here";
  const directory = forRoot?.directory ?? "aside/ of the data directory";
  const title = `The machine of ${peerUrl} ran a second cluster before it rejoined. ${held}. That data is quarantined there, in ${directory}.`;
  const remoteCommand = `cluster merge ${asWord(forRoot?.directory, "DIRECTORY")} --after-revision ${rescue.shared}${target}`;
  const advice =
    "Keep that directory. On that machine, this lists the changes and offers to apply them: " +
    `"quorate ${remoteCommand}". "quorate cluster merge --dismiss${target}" discards them.`;
  const brief = {
    title: `The machine of ${peerUrl} ran a second cluster before it rejoined, and ${lastEntry.index === 0 ? "may hold" : "holds"} acknowledged writes that are missing here.`,
    advice: `Keep its quarantined data, in ${directory}. On that machine, this lists the changes and offers to apply them:`,
    remoteCommand,
  };
  return finding("unmerged-writes", title, { advice, brief });
}
