/**
 * Builds the exact commands with which an operator brings a member into its cluster: a member that was never added, was
 * removed, or has lost its data. Names and URLs come from configurations, including those of other members, so each is
 * shell-quoted.
 */
import type { WitnessReport } from "@quorate/health";
import { shellQuote } from "@quorate/health";
import { idText, type Member } from "@quorate/membership";
import type { ClusterMember } from "./initial-cluster.ts";

/**
 * The advice for bringing a machine into a cluster that uses the built-in CA: create a join token and start the machine
 * with it. The same advice applies whether the machine is new, was removed, or has lost its data.
 */
export const JOIN_TOKEN_ADVICE =
  'run "quorate cluster invite" on the machine of another member, and start this one with the --join that it prints';

const RESIZE = '"quorate cluster resize" with the addresses of all members';

/**
 * Returns advice for the operator on replacing the member `own`, which has run as `memberId` and has since lost all its
 * data, or has only an empty WAL left. `witness` is the view of the only other voter, if the cluster has a witness.
 */
export function replaceAdvice(
  own: ClusterMember,
  memberId: bigint,
  members: readonly Member[],
  has: "nothing" | "an empty log" = "nothing",
  witness: Pick<WitnessReport, "problem" | "isEngaged" | "lacksWritesOf"> | null = null,
): string {
  const what = has === "nothing" ? "this member's data is gone" : "this member's log is empty, as in an old copy";
  const lost = `${what}, but the cluster knows it as one that has been running`;
  const clear = has === "nothing" ? "" : "move its data directory away and ";
  const isLearner = members.some((each) => each.id === memberId && each.isLearner);
  const voterCount = members.filter((each) => !each.isLearner).length;
  if (witness?.lacksWritesOf === idText(memberId)) {
    return (
      `${lost}, and it has led alone with the witness, so the other voter may lack acknowledged writes: bring its data directory ` +
      'back. If that is lost for good, run "quorate cluster rescue" on the machine of the other, which continues without those writes'
    );
  }
  if (witness !== null && witness.problem !== null && !witness.isEngaged) {
    return (
      `${lost}, and the other voter cannot replace it while the witness is ${witness.problem}: bring its data directory back, ` +
      'or see "quorate cluster status" on the machine of the other'
    );
  }
  if (!isLearner && voterCount === 2 && witness === null) {
    return (
      `${lost}, and the other voter alone is no majority that could replace it: bring its data directory back, or run ` +
      '"quorate cluster rescue" on the machine of the other, and then "quorate cluster resize" with both addresses. With etcd\'s ' +
      "means: start the other once with --force-new-cluster while this one is stopped, and then add this one again"
    );
  }
  const others = members.filter((each) => each.id !== memberId);
  return (
    `${lost}: bring its data directory back, or run: quorate cluster replace ${idText(memberId)} ${endpoints(others)}; then start ` +
    `it as that says. Or by hand, replace it by running: ${ctl(others)} member remove ${idText(memberId)} ` +
    `&& ${addCommand(own, others, isLearner)}; then ${clear}start it with --initial-cluster-state=existing${tlsNote(others)}`
  );
}

/**
 * Returns advice for the operator if the --initial-cluster of member `own` differs from the running cluster's
 * `members`: either how to add the member, or the correct --initial-cluster value.
 */
export function addAdvice(own: ClusterMember, members: readonly Member[]): string {
  const isOwn = ({ peerUrls }: Member): boolean => own.peerUrls.some((url) => peerUrls.includes(url));
  if (!members.some(isOwn)) {
    return (
      `the cluster has no member at ${own.peerUrls.join(",")}: it was removed, or has yet to be added, by ${RESIZE}, or by running: ` +
      `${addCommand(own, members, false)}; then start it with the ETCD_INITIAL_CLUSTER that this prints${tlsNote(members)}`
    );
  }
  // A member that was added but has not started yet has no name in the member list. --initial-cluster accepts any name
  // for such a member, so use its ID.
  const nameOf = (member: Member): string => (isOwn(member) ? own.name : member.name || idText(member.id));
  const list = members.flatMap((member) => member.peerUrls.map((url) => `${nameOf(member)}=${url}`)).join(",");
  return `the cluster's members are --initial-cluster=${shellQuote(list)}`;
}

/**
 * Returns advice for the operator on re-adding `own`, a member that was removed from its cluster. `others` are the
 * remaining members. The advice depends on how the member learned of its removal (`toldBy`):
 *
 * - "its log": the removal is in its own Raft log. A quorum has committed the removal, so the member's data is obsolete
 *   and can be deleted.
 * - "others": its peers reported the removal. A peer also reports that after it was restarted with --force-new-cluster.
 *   The removed member may then be the only one with the newest writes, so its data must be kept.
 */
export function returnAdvice(
  own: ClusterMember & { readonly isInvited?: boolean },
  others: readonly Member[],
  toldBy: "its log" | "others",
): string {
  const [end, clear] =
    toldBy === "its log"
      ? ["this member was removed from its cluster, so it exits", "remove its data directory"]
      : [
          "other members say that this one was removed from the cluster, so it exits; if one of them was started with " +
            "--force-new-cluster, this one may have writes that they lack, so keep its data directory",
          "move its data directory away",
        ];
  if (own.isInvited === true) return `${end}; to let it in again, ${JOIN_TOKEN_ADVICE}`;
  return (
    `${end}; to let it in again, run ${RESIZE}, and start it as that says, which quarantines its files. Or by hand, ${clear}, ` +
    `run: ${addCommand(own, others, false)}; then start it with --initial-cluster-state=existing${tlsNote(others)}`
  );
}

/**
 * Returns the commands with which an operator adds the observer `own` to the member list as a learner. They are needed
 * if no member can replicate to an observer outside the member list, and the observer lacks permission to add itself.
 * If the observer was a learner before and has lost its data, `former` is its old entry, which must be removed first.
 */
export function learnerAdvice(own: ClusterMember, others: readonly Member[], former: Member | undefined): string {
  const removal = former === undefined ? "" : `${ctl(others)} member remove ${idText(former.id)} && `;
  return `it goes on when you have run: ${removal}${addCommand(own, others, true)}${tlsNote(others)}`;
}

function addCommand({ name, peerUrls }: ClusterMember, others: readonly Member[], isLearner: boolean): string {
  const learner = isLearner ? " --learner" : "";
  // After "--", a name that begins with a dash is not parsed as a flag.
  const named = `${name.startsWith("-") ? "-- " : ""}${shellQuote(name)}`;
  return `${ctl(others)} member add${learner} --peer-urls=${shellQuote(peerUrls.join(","))} ${named}`;
}

function ctl(members: readonly Member[]): string {
  return `quorate ctl ${endpoints(members)}`;
}

/**
 * Returns the --endpoints flag. It has a placeholder if this member was removed before it learned the other members'
 * client URLs.
 */
function endpoints(members: readonly Member[]): string {
  const urls = members.flatMap((each) => each.clientUrls);
  return `--endpoints=${urls.length === 0 ? "ANOTHER-MEMBER:2379" : shellQuote(urls.join(","))}`;
}

function tlsNote(members: readonly Member[]): string {
  const isSecure = members.some(({ clientUrls }) => clientUrls.some((url) => url.startsWith("https:")));
  return isSecure ? " (these commands need the cluster's --cacert, and perhaps --cert, --key and --user)" : "";
}

/**
 * The beginning of the error message that a member sends to a joining machine if the member cannot connect back to that
 * machine. The joining machine appends advice about its own flags.
 */
export const UNREACHABLE_JOINER = "the cluster cannot reach this machine at";
