/**
 * Implements quorate.Certificates, which lists and revokes what the built-in CA has issued. The server supplies the
 * operations, because the certificate registry is not part of the member's replicated state.
 */
import { StatusCode } from "@quorate/api";
import {
  CertificateListRequest,
  CertificateListResponse,
  CertificateRevokeRequest,
  CertificateRevokeResponse,
  type Init,
  type MessageType,
} from "@quorate/api/messages";
import { throwIfBroken } from "@quorate/platform";
import type { Method, ServerCall } from "@quorate/rpc";
import { addressOf, userOf } from "../../interceptors/caller-identity.ts";
import { headerOf, respond, unary } from "../../interceptors/unary-method.ts";
import type { MemberView } from "../../member-view.ts";
import { failWith } from "../../responses/respond.ts";

export type CertificateListing = Omit<CertificateListResponse, "header">;
export type RevocationOutcome = Omit<CertificateRevokeResponse, "header">;

/** Each operation rejects with an Error whose message is one sentence for the operator. */
export interface CertificateOperations {
  list(request: CertificateListRequest): Promise<CertificateListing>;
  /** `by` names the caller, for the list of revocations. */
  revoke(request: CertificateRevokeRequest, by: string): Promise<RevocationOutcome>;
}

/** The maximum number of calls in progress. Each one asks the other voters. */
const CALLS_MAX = 16;
const NO_BUILT_IN_CA =
  "this cluster has no built-in CA: to revoke a certificate of your own, list it in the CRL that --client-crl-file or --peer-crl-file names";

/** Creates the methods. `operations` is absent unless the cluster has the built-in CA. */
export function certificateMethods(
  member: Pick<MemberView, "flush" | "id" | "state">,
  operations?: CertificateOperations,
): [string, Method][] {
  let callCount = 0;
  const answer = async <Response extends object>(
    call: ServerCall,
    type: MessageType<Response>,
    run: (operations: CertificateOperations) => Promise<Omit<Response, "header">>,
  ): Promise<void> => {
    if (operations === undefined) return call.fail(StatusCode.FailedPrecondition, NO_BUILT_IN_CA);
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
  return [
    unary("/quorate.Certificates/CertificateList", CertificateListRequest, (call, request) => {
      void answer(call, CertificateListResponse, (each) => each.list(request));
    }),
    unary("/quorate.Certificates/CertificateRevoke", CertificateRevokeRequest, (call, request) => {
      const by = `${userOf(call) ?? call.peerCommonName ?? "a client"} at ${addressOf(call).text}`;
      void answer(call, CertificateRevokeResponse, (each) => each.revoke(request, by));
    }),
  ];
}
