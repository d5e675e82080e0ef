/** Serves calls with asynchronous operations that the process around the member supplies. */
import { StatusCode } from "@quorate/api";
import type { Init, MessageType } from "@quorate/api/messages";
import { throwIfBroken } from "@quorate/platform";
import type { ServerCall } from "@quorate/rpc";
import { headerOf, respond } from "../interceptors/unary-method.ts";
import type { MemberView } from "../member-view.ts";
import { failWith } from "../responses/respond.ts";

/** The maximum number of one service's calls in progress. Each one asks the other voters. */
const CALLS_MAX = 16;

/** Responds with the result of `run`, or with FAILED_PRECONDITION and the message with which `run` rejects. */
type ServeCall<Operations> = <Response extends object>(
  call: ServerCall,
  type: MessageType<Response>,
  run: (operations: Operations) => Promise<Partial<Omit<Response, "header">>>,
) => Promise<void>;

/** Without `operations`, each call fails with `unavailableText`. */
export function operationCalls<Operations>(
  member: Pick<MemberView, "flush" | "id" | "state">,
  operations: Operations | undefined,
  unavailableText: string,
): ServeCall<Operations> {
  let callCount = 0;
  return async <Response extends object>(
    call: ServerCall,
    type: MessageType<Response>,
    run: (operations: Operations) => Promise<Partial<Omit<Response, "header">>>,
  ) => {
    if (operations === undefined) return call.fail(StatusCode.FailedPrecondition, unavailableText);
    if (callCount >= CALLS_MAX) return failWith(call, "TooManyRequests");
    callCount++;
    try {
      const response = await run(operations);
      if (call.isOpen) respond(call, type, { header: headerOf(member), ...response } as Init<Response>);
    } catch (error) {
      throwIfBroken(error);
      if (call.isOpen) call.fail(StatusCode.FailedPrecondition, (error as Error).message);
    }
    callCount--;
    member.flush();
  };
}
