/** The methods of quorate.History: the stamps of revisions, and the revisions of a time. Keys and values come from etcd's methods. */
import { MomentRequest, MomentResponse, STAMPS_MAX, StampsRequest, StampsResponse } from "@quorate/api/messages";
import { type Method, type ServerCall, StatusCode } from "@quorate/rpc";
import { callerOf } from "../../front/caller.ts";
import { afterRead, answer, headerOf, inTurn, unary } from "../../front/unary.ts";
import type { MemberView } from "../../member-view.ts";

type Parts = Pick<MemberView, "consensus" | "id" | "requestTurns" | "state">;

export function historyMethods(member: Parts): [string, Method][] {
  const [path, stamps] = unary("/quorate.History/Stamps", StampsRequest, (call, { revisions }) => {
    if (revisions.length > STAMPS_MAX) {
      call.fail(StatusCode.InvalidArgument, `${revisions.length} revisions in one request; the limit is ${STAMPS_MAX}`);
    } else if (revisions.every((revision) => revision <= member.state.store.revision)) {
      // A stamp never changes, so this needs no majority.
      answerStamps(member, call, revisions);
    } else {
      afterRead(member, call, () => answerStamps(member, call, revisions));
    }
  });
  return [
    [path, inTurn(member, stamps)],
    unary("/quorate.History/Moment", MomentRequest, (call, { timeMs }) =>
      afterRead(member, call, () => {
        const { backend, store } = member.state;
        const moment = backend.stamps.momentOf(Math.max(1, timeMs));
        const compactRevision = Math.max(0, store.compactRevision);
        answer(call, MomentResponse, { header: headerOf(member), ...moment, compactRevision });
      }),
    ),
  ];
}

/** Every user may know when the store was written to. The names and addresses of other users are for root. */
function answerStamps(member: Parts, call: ServerCall, revisions: readonly number[]): void {
  const { auth, backend } = member.state;
  const caller = callerOf(call);
  const seesAll = !auth.isEnabled || auth.authoriseAdmin(caller) === null;
  const stamps = backend.stamps
    .of(revisions)
    .map((stamp) => (seesAll || stamp.user === caller?.user ? stamp : { ...stamp, user: "", address: "" }));
  answer(call, StampsResponse, { header: headerOf(member), stamps });
}
