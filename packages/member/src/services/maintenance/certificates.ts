/**
 * Implements quorate.Certificates, which lists and revokes what the built-in CA has issued. The server supplies the
 * operations, because the certificate registry is not part of the member's replicated state.
 */
import {
  CertificateListRequest,
  CertificateListResponse,
  CertificateRevokeRequest,
  CertificateRevokeResponse,
} from "@quorate/api/messages";
import type { Method } from "@quorate/rpc";
import { addressOf, userOf } from "../../interceptors/caller-identity.ts";
import { unary } from "../../interceptors/unary-method.ts";
import type { MemberView } from "../../member-view.ts";
import { operationCalls } from "../operation-calls.ts";

export type CertificateListing = Omit<CertificateListResponse, "header">;
export type RevocationOutcome = Omit<CertificateRevokeResponse, "header">;

/** Each operation rejects with an Error whose message is one sentence for the operator. */
export interface CertificateOperations {
  list(request: CertificateListRequest): Promise<CertificateListing>;
  /** `by` names the caller, for the list of revocations. */
  revoke(request: CertificateRevokeRequest, by: string): Promise<RevocationOutcome>;
}

const NO_BUILT_IN_CA =
  "this cluster has no built-in CA: to revoke a certificate of your own, list it in the CRL that --client-crl-file or --peer-crl-file names";

/** Creates the methods. `operations` is absent unless the cluster has the built-in CA. */
export function certificateMethods(
  member: Pick<MemberView, "flush" | "id" | "state">,
  operations?: CertificateOperations,
): [string, Method][] {
  const serve = operationCalls(member, operations, NO_BUILT_IN_CA);
  return [
    unary("/quorate.Certificates/CertificateList", CertificateListRequest, (call, request) => {
      void serve(call, CertificateListResponse, (each) => each.list(request));
    }),
    unary("/quorate.Certificates/CertificateRevoke", CertificateRevokeRequest, (call, request) => {
      const by = `${userOf(call) ?? call.peerCommonName ?? "a client"} at ${addressOf(call).text}`;
      void serve(call, CertificateRevokeResponse, (each) => each.revoke(request, by));
    }),
  ];
}
