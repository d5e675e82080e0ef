/**
 * The dialog that promotes a learner or removes a member. It shares the CLI's code for planning the membership change,
 * so it applies the same quorum checks and rejects the same changes.
 */
import { type ClusterReport, memberStatesOf, nameOf, planOf, quorumText, type ReportedMember } from "@quorate/health";
import { Button } from "../components/controls.tsx";
import { Dialog } from "../components/dialog.tsx";
import { Notice } from "../components/notice.tsx";
import type { Member } from "../member/api-client.ts";
import { decimalOf, MemberSpecificAction } from "./member-specific-action.tsx";

interface ChangeDialogProps {
  readonly kind: "promote" | "remove";
  readonly member: ReportedMember;
  /**
   * The latest cluster status report. While the dialog is open, the planned membership change is recomputed from each
   * new report.
   */
  readonly report: ClusterReport;
  readonly earlier: ClusterReport;
  /** Starts the leadership transfer that must precede the leader's removal. */
  readonly onLead: (member: ReportedMember) => void;
  readonly onClose: (done: string | null) => void;
}

export function ChangeDialog({ kind, member, report, earlier, onLead, onClose }: ChangeDialogProps) {
  const name = nameOf(member);
  const isRemoval = kind === "remove";
  const title = isRemoval ? `Remove ${name}` : `Promote ${name}`;
  const seats = memberStatesOf(report, earlier);
  const isListed = seats.some(({ id }) => id === member.id);
  const change = isRemoval
    ? { toAdd: [], toRemove: [member.id] }
    : { toAdd: isListed ? member.peerUrls : [], toRemove: [] };
  const { steps, refusal } = planOf(seats, change);
  const first = steps[0]?.step;
  const plan = (
    <>
      <p>Now {quorumText(seats)}.</p>
      {steps.length > 0 && (
        <ol>
          {steps.map(({ text }) => (
            <li key={text}>{text}</li>
          ))}
        </ol>
      )}
    </>
  );
  if (refusal !== null || first?.kind !== kind) {
    const successor = first?.kind === "hand-over" ? report.members.find(({ id }) => id === first.to.id) : undefined;
    return (
      <Dialog title={title} onClose={() => onClose(null)}>
        {plan}
        {refusal !== null && <Notice kind="error">{refusal}</Notice>}
        {refusal === null && first === undefined && <p>Nothing is left to do.</p>}
        {refusal === null && successor !== undefined && (
          <Button text={`First transfer leadership to ${nameOf(successor)} …`} onClick={() => onLead(successor)} />
        )}
      </Dialog>
    );
  }
  const able = report.members.filter((each) => each.kind !== "silent" && !each.isLearner && each.id !== member.id);
  const run = async (caller: Member): Promise<string> => {
    await caller.write(`/v3/cluster/member/${kind}`, { ID: decimalOf(member.id) });
    return isRemoval ? `${name} was removed.` : `${name} votes now.`;
  };
  return (
    <MemberSpecificAction
      title={title}
      at={able.find(({ id }) => id === report.askedId) ?? able[0]}
      askedId={report.askedId}
      why="This request must go to a voter that stays in the cluster, and this page is connected to another member."
      words={`member ${kind} ${member.id}`}
      isDangerous={isRemoval}
      run={run}
      onClose={onClose}
    >
      {plan}
      {isRemoval && <p>A removed member exits and keeps its files. It can rejoin only as a new member.</p>}
    </MemberSpecificAction>
  );
}
