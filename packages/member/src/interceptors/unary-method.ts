/**
 * The common frame of unary methods that are not hot. It decodes the request and turns exceptions into a status. A method then
 * answers at once ({@link respond}), after a read round ({@link afterRead}) or after an entry was applied ({@link proposeFor}).
 */
import type { ErrorKind, RaftOp } from "@quorate/api";
import type { Init, MessageType } from "@quorate/api/messages";
import type { Method, ServerCall } from "@quorate/rpc";
import type { MemberView } from "../member-view.ts";
import { failThrown, failWith, respondWith, responseWriter } from "../responses/respond.ts";
import type { ApplyResult } from "../state-machine/apply-result.ts";

/** Makes a unary method. `handle` gets the decoded request and may throw errors of the API. */
export function unary<Request extends object>(
  path: string,
  type: MessageType<Request>,
  handle: (call: ServerCall, request: Request) => void,
): [string, Method] {
  return [
    path,
    {
      kind: "unary",
      handle(call, buffer, start, end) {
        try {
          handle(call, type.decodeRequest(buffer, start, end));
        } catch (error) {
          failThrown(call, error);
        }
      },
    },
  ];
}

/** Ends the call with a response, unless it has ended already. */
export function respond<Response extends object>(
  call: ServerCall,
  type: MessageType<Response>,
  response: Init<Response>,
): void {
  if (!call.isOpen) return;
  responseWriter.reset();
  type.write(responseWriter, response);
  respondWith(call, responseWriter);
}

/** The header of a response. The Cluster service gives revision 0, all others the store's. */
export function headerOf(
  member: Pick<MemberView, "id" | "state">,
  revision: number = member.state.store.revision,
): { clusterId: bigint; memberId: bigint; revision: number; raftTerm: number } {
  return {
    clusterId: member.state.membership.clusterId,
    memberId: member.id,
    revision,
    raftTerm: member.state.appliedTerm,
  };
}

/** Puts a request into the log. Calls `applied`, which answers, once the entry was applied without an error. */
export function proposeFor<Request extends object>(
  member: Pick<MemberView, "proposals">,
  call: ServerCall,
  op: RaftOp,
  type: Pick<MessageType<Request>, "encode">,
  request: Init<Request>,
  applied: (outcome: ApplyResult) => void,
): void {
  const bytes = type.encode(request);
  member.proposals.propose(
    op,
    bytes,
    0,
    bytes.length,
    {
      applied: (_pending, outcome) => {
        if (outcome.error !== null) failWith(call, outcome.error);
        else if (call.isOpen) applied(outcome);
      },
      failed: (_pending, error: ErrorKind) => failWith(call, error),
    },
    call,
    null,
  );
}

/** Calls `ready` when the applied state may answer a linearizable read and the turn has time for it. */
export function afterRead(
  member: Pick<MemberView, "consensus" | "requestScheduler">,
  call: ServerCall,
  ready: () => void,
): void {
  const run = (): void => {
    if (!call.isOpen) return;
    try {
      ready();
    } catch (error) {
      failThrown(call, error);
    }
  };
  member.consensus.read({
    readReady: () => {
      if (member.requestScheduler.mayBegin()) run();
      else member.requestScheduler.wait({ call, sizeBytes: 0, run });
    },
    readFailed: (reason) => failWith(call, reason),
  });
}

/** Makes a unary method wait, with a copy of its request, until a turn has time for it. Streams are returned as they are. */
export function scheduled(member: Pick<MemberView, "requestScheduler">, method: Method): Method {
  if (method.kind !== "unary") return method;
  return {
    kind: "unary",
    handle(call, buffer, start, end) {
      const { requestScheduler } = member;
      if (requestScheduler.mayBegin()) return method.handle(call, buffer, start, end);
      const request = Buffer.from(buffer.subarray(start, end));
      const run = (): void => method.handle(call, request, 0, request.length);
      requestScheduler.wait({ call, sizeBytes: request.length, run });
    },
  };
}
