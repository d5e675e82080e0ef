/** Confirmation dialogs for cluster actions, which explain the effect and the affected member. */

import { type Alarm, type ClusterReport, leaderOf, nameOf, type ReportedMember } from "@quorate/health";
import { sizeText } from "@quorate/platform/formats";
import { Confirmation } from "../components/dialog.tsx";
import type { Member } from "../member/api-client.ts";
import { ChangeDialog } from "./change-dialog.tsx";
import { decimalOf, MemberSpecificAction } from "./member-specific-action.tsx";
import { usageText } from "./usage.ts";

export type Action =
  | { readonly kind: "lead" | "defragment" | "promote" | "remove"; readonly member: ReportedMember }
  | { readonly kind: "disarm"; readonly alarms: readonly Alarm[] };

interface DialogProps {
  readonly report: ClusterReport;
  /** Called with a description of the result, or null if the dialog was cancelled. */
  readonly onClose: (done: string | null) => void;
}

interface ActionDialogProps extends DialogProps {
  readonly action: Action;
  /** A slightly older cluster status report, to compare with the current report. */
  readonly earlier: ClusterReport;
  /** Called to switch to another action. */
  readonly onAction: (action: Action) => void;
}

export function ActionDialog({ action, earlier, onAction, ...dialog }: ActionDialogProps) {
  if (action.kind === "disarm") return <Disarm alarms={action.alarms} {...dialog} />;
  const { kind, member } = action;
  if (kind === "lead") return <Lead member={member} {...dialog} />;
  if (kind === "defragment") return <Defragment member={member} {...dialog} />;
  const onLead = (next: ReportedMember): void => onAction({ kind: "lead", member: next });
  return <ChangeDialog kind={kind} member={member} earlier={earlier} onLead={onLead} {...dialog} />;
}

interface MemberActionProps extends DialogProps {
  readonly member: ReportedMember;
}

function Lead({ member, report, onClose }: MemberActionProps) {
  const leader = leaderOf(report);
  const priority = member.report?.leaderPriority ?? 0;
  const isTemporary = report.members.some((each) => !each.isLearner && (each.report?.leaderPriority ?? 0) > priority);
  const name = nameOf(member);
  return (
    <MemberSpecificAction
      title={`Transfer leadership to ${name}`}
      at={leader}
      askedId={report.askedId}
      why="Only the leader can transfer leadership, and this page is connected to another member."
      words={`move-leader ${member.id}`}
      run={async (caller) => {
        await caller.write("/v3/maintenance/transfer-leadership", { targetID: decimalOf(member.id) });
        return `${name} leads now.`;
      }}
      onClose={onClose}
    >
      <p>
        {name} takes over{leader === undefined ? "" : ` from ${nameOf(leader)}`}. Writes wait for a moment meanwhile,
        and none is lost.
      </p>
      {isTemporary && <p>Another member has a higher leader priority, so leadership will later move to that member.</p>}
    </MemberSpecificAction>
  );
}

function Defragment({ member, report, onClose }: MemberActionProps) {
  const { databaseBytes = 0, databaseBytesInUse = 0 } = member.report ?? {};
  const name = nameOf(member);
  return (
    <MemberSpecificAction
      title={`Defragment ${name}`}
      at={member}
      askedId={report.askedId}
      why="Each member defragments its own database, and this page is connected to another member."
      words="defrag"
      run={async (caller) => {
        await caller.write("/v3/maintenance/defragment");
        return `${name} has been defragmented.`;
      }}
      onClose={onClose}
    >
      <p>
        This copies the records of {name} into a new database without gaps, which frees about{" "}
        {sizeText(Math.max(0, databaseBytes - databaseBytesInUse))}. Reads and writes continue meanwhile. The disk needs
        space for the copy: {sizeText(databaseBytesInUse)}, plus 512 MiB.
      </p>
    </MemberSpecificAction>
  );
}

interface DisarmProps extends DialogProps {
  /** The alarms to disarm, all of the same type. */
  readonly alarms: readonly Alarm[];
}

function Disarm({ alarms, report, onClose }: DisarmProps) {
  const members = report.members.filter(({ id }) => alarms.some(({ memberId }) => memberId === id));
  const { type } = alarms[0]!;
  const which = alarms.length === 1 ? "alarm" : "alarms";
  const run = async (caller: Member): Promise<string> => {
    for (const { memberId } of alarms) {
      await caller.write("/v3/maintenance/alarm", { action: "DEACTIVATE", memberID: decimalOf(memberId), alarm: type });
    }
    return alarms.length === 1 ? "The alarm is disarmed." : "The alarms are disarmed.";
  };
  return (
    <Confirmation title={`Disarm the ${which} ${type}`} button={`Disarm the ${which}`} run={run} onClose={onClose}>
      {type === "NOSPACE" ? (
        <p>
          The cluster will accept writes again. {members.map(usedText).join(", ")}: free space first, or the alarm comes
          back with the next writes.
        </p>
      ) : (
        <p>
          The cluster will accept writes again. Replace {members.map(nameOf).join(", ") || "the member that differs"}{" "}
          first: as long as its data differs, its clients receive wrong data.
        </p>
      )}
    </Confirmation>
  );
}

function usedText(member: ReportedMember): string {
  return `${nameOf(member)} ${member.report === null ? "does not report its usage" : `has ${usageText(member.report)}`}`;
}
