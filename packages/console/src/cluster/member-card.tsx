/** The status card of one member: its role, replication lag and database usage. */

import {
  type FitnessReport,
  fullnessOf,
  isObserverMember,
  linkOf,
  medianOf,
  NEARLY_FULL,
  nameOf,
  type ReportedMember,
  remainingText,
  type SelfReport,
} from "@quorate/health";
import { durationText, sizeText } from "@quorate/platform/formats";
import { Button, Fact } from "../components/controls.tsx";
import { countText } from "../components/number-format.ts";
import type { Action } from "./action-dialog.tsx";
import { usageText } from "./usage.ts";

interface MemberCardProps {
  readonly member: ReportedMember;
  readonly isLeader: boolean;
  /** The member that serves this page; undefined if an observer outside the member list does. */
  readonly asked: ReportedMember | undefined;
  /** The number of Raft log entries that the member has yet to apply; null if unknown. */
  readonly behind: number | null;
  /** Null if the reader may change nothing. */
  readonly onAction: ((action: Action) => void) | null;
}

export function MemberCard({ member, isLeader, asked, behind, onAction }: MemberCardProps) {
  const { report, clientUrls, kind } = member;
  const isSilent = kind === "silent";
  const isVoting = kind === "reported" && !member.isLearner;
  return (
    <section class={`card member ${isSilent && member.name !== "" ? "silent" : ""}`} aria-label={nameOf(member)}>
      <header>
        <h2 dir="auto">{member.name === "" ? "Not started yet" : nameOf(member)}</h2>
        <span class="row push">
          <Role member={member} isLeader={isLeader} />
        </span>
      </header>
      <dl class="facts">
        {!isSilent && (
          <>
            <Fact name="Raft log">{behind === null ? "unknown" : <Progress behind={behind} />}</Fact>
            <Latency member={member} asked={asked} />
          </>
        )}
        {report?.fitness !== undefined && <Service fitness={report.fitness} />}
        {report !== null && <Writes report={report} />}
        {report !== null && <Database report={report} />}
        {!isSilent && (
          <Fact name="Version">{report === null ? `etcd ${member.etcdVersion}` : `Quorate ${report.version}`}</Fact>
        )}
        {report !== null && report.certificates.length > 0 && (
          <Fact name="Certificate">
            {expiryText(Math.min(...report.certificates.map(({ untilMs }) => untilMs)), Date.now())}
          </Fact>
        )}
        {member.problem !== null && member.name !== "" && <Fact name="Problem">{member.problem}</Fact>}
        {report?.zone !== undefined && <Fact name="Zone">{report.zone}</Fact>}
        {report?.leaderPriority !== undefined && <Fact name="Priority">{report.leaderPriority}</Fact>}
        <Fact name="Address">{clientUrls.join(" ") || member.peerUrls.join(" ")}</Fact>
        <Fact name="ID">
          <span class="mono">{member.id}</span>
        </Fact>
      </dl>
      {onAction !== null && (
        <footer class="row">
          {isVoting && !isLeader && <Button text="Make leader …" onClick={() => onAction({ kind: "lead", member })} />}
          {isVoting && <Button text="Defragment …" onClick={() => onAction({ kind: "defragment", member })} />}
          {member.isLearner && !isSilent && !isObserverMember(member) && (
            <Button text="Promote to voter …" onClick={() => onAction({ kind: "promote", member })} />
          )}
          <Button
            text="Remove …"
            aria-label={`Remove ${nameOf(member)} …`}
            onClick={() => onAction({ kind: "remove", member })}
          />
        </footer>
      )}
    </section>
  );
}

function Role({ member, isLeader }: { member: ReportedMember; isLeader: boolean }) {
  if (member.kind === "silent") {
    return member.name === "" ? <span class="badge">Expected</span> : <span class="badge bad">Unreachable</span>;
  }
  if (isLeader) return <span class="badge accent">Leader</span>;
  if (isObserverMember(member)) return <span class="badge">Observer</span>;
  return <span class="badge">{member.isLearner ? "Learner, no vote" : "Follower"}</span>;
}

function Service({ fitness: { verdict, isRedirecting, delayMs } }: { fitness: FitnessReport }) {
  if (verdict === "fit") return null;
  return (
    <Fact name="Service">
      <span class="badge warning">{isRedirecting ? "sends clients away" : `waits up to ${durationText(delayMs)}`}</span>
    </Fact>
  );
}

function Progress({ behind }: { behind: number }) {
  if (behind === 0) return <>up to date</>;
  return <span class="badge warning">{countText(behind)} entries behind</span>;
}

/**
 * Shows the round-trip time that the peer probes measured. An observer sends no probes, and a member needs three for a
 * result. Without one, the card shows how long the status request took, which includes connecting and building the
 * report.
 */
function Latency({ member, asked }: Pick<MemberCardProps, "member" | "asked">) {
  if (member === asked) return <Fact name="Round trip">serves this page</Fact>;
  const probedMs = asked && linkOf(asked, member)?.roundTripMs;
  if (probedMs !== undefined) return <Fact name="Round trip">{durationText(probedMs)}</Fact>;
  return member.roundTripMs === null ? null : <Fact name="Responds in">{durationText(member.roundTripMs)}</Fact>;
}

function Writes({ report: { writes } }: { report: SelfReport }) {
  const times = (["log", "database"] as const).flatMap((part) => {
    const ms = medianOf(writes?.[part].lastMs ?? []);
    return ms === undefined ? [] : `${part} ${durationText(ms)}`;
  });
  return times.length === 0 ? null : <Fact name="Last writes">{times.join(", ")}</Fact>;
}

/**
 * The minimum number of bytes that a defragmentation must free to be worthwhile. The next writes would reuse a smaller
 * amount of space anyway.
 */
const WORTH_FREEING_BYTES = 64 * 1024 * 1024;

function Database({ report }: { report: SelfReport }) {
  const { databaseBytes, databaseBytesInUse, quotaBytes, space, isDefragmenting } = report;
  const free = Math.max(0, databaseBytes - databaseBytesInUse);
  const shares = space === undefined ? [databaseBytesInUse / quotaBytes] : Object.values(fullnessOf(space));
  const share = Math.min(1, Math.max(0, ...shares));
  return (
    <Fact name="Database">
      {usageText(report)}
      <div class={`gauge ${share >= NEARLY_FULL ? "full" : ""}`} aria-hidden="true">
        <div style={{ width: `${100 * share}%` }} />
      </div>
      {isDefragmenting && <span class="faint">is being defragmented</span>}
      {!isDefragmenting && free >= WORTH_FREEING_BYTES && (
        <span class="faint">defragmenting would free {sizeText(free)}</span>
      )}
    </Fact>
  );
}

function expiryText(untilMs: number, nowMs: number): string {
  return untilMs <= nowMs ? "has expired" : `expires ${remainingText(untilMs, nowMs)}`;
}
