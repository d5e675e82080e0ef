/**
 * Implements Quorate's methods whose work the process around the member does, because it needs files or other machines:
 * listing backups, listing and revoking what the built-in CA has issued, changing the witness
 * (lifecycle/src/witness/witness-admin.ts), and dismissing the warning about unmerged writes.
 */

import { StatusCode } from "@quorate/api";
import type { Init, MessageType } from "@quorate/api/messages";
import {
  BackupListRequest,
  BackupListResponse,
  CertificateListRequest,
  CertificateListResponse,
  CertificateRevokeRequest,
  CertificateRevokeResponse,
  DismissUnmergedRequest,
  DismissUnmergedResponse,
  WitnessRemoveRequest,
  WitnessResponse,
  WitnessSetRequest,
} from "@quorate/api/messages";
import { throwIfBroken } from "@quorate/platform";
import type { Method, ServerCall } from "@quorate/rpc";
import { addressOf, userOf } from "../interceptors/caller-identity.ts";
import { headerOf, respond, unary } from "../interceptors/unary-method.ts";
import type { MemberView } from "../member-view.ts";
import { failWith } from "../responses/respond.ts";

export interface ProcessOperations {
  /**
   * Lists the backups at this member's --backup-to destination, and calls `done` once, in a later event-loop turn.
   * Absent if the member makes no backups.
   */
  readonly listBackups?: ((done: (listing: BackupListing) => void) => void) | undefined;
  /** Lists and revokes credentials. Absent unless the cluster has the built-in CA. */
  readonly certificates?: CertificateOperations | undefined;
  /** Changes the witness. Absent on an observer. */
  readonly witness?: WitnessOperations | undefined;
  /** Stops the warning about the selected unmerged writes. Absent if the member does not track such writes. */
  readonly dismissUnmerged?: (request: DismissUnmergedRequest) => void;
}

export type BackupListing = Omit<BackupListResponse, "header">;
export type CertificateListing = Omit<CertificateListResponse, "header">;
export type RevocationOutcome = Omit<CertificateRevokeResponse, "header">;
export type WitnessChange = Partial<Omit<WitnessResponse, "header">>;

/** Each operation rejects with an Error whose message is one sentence for the operator. */
export interface CertificateOperations {
  list(request: CertificateListRequest): Promise<CertificateListing>;
  /** `by` names the caller, for the list of revocations. */
  revoke(request: CertificateRevokeRequest, by: string): Promise<RevocationOutcome>;
  /**
   * Revokes every client certificate issued so far for a user, on record or not, and resolves when a majority of the
   * voters have stored that. A name that no client certificate can have, such as the members', revokes nothing.
   */
  revokeUser(name: string, by: string): Promise<void>;
}

/** Each operation rejects with an Error whose message is for the operator. */
export interface WitnessOperations {
  /** Adds or moves the witness, or replaces a lost record. `location` is an absolute path, or s3://BUCKET/PREFIX. */
  set(location: string): Promise<WitnessChange>;
  remove(): Promise<WitnessChange>;
}

const NO_BUILT_IN_CA =
  "this cluster has no built-in CA: to revoke a certificate of your own, list it in the CRL that --client-crl-file or --peer-crl-file names";

export function processMethods(member: MemberView, operations: ProcessOperations): [string, Method][] {
  const { listBackups, dismissUnmerged } = operations;
  const certificates = operationCalls(member, operations.certificates, NO_BUILT_IN_CA);
  const witness = operationCalls(member, operations.witness, "only a voting member can change the witness");
  return [
    unary("/quorate.Backups/BackupList", BackupListRequest, (call) => {
      if (listBackups === undefined) return respond(call, BackupListResponse, { header: headerOf(member) });
      listBackups((listing) => {
        if (!call.isOpen) return;
        respond(call, BackupListResponse, { header: headerOf(member), ...listing });
        member.flush();
      });
    }),
    unary("/quorate.Certificates/CertificateList", CertificateListRequest, (call, request) => {
      void certificates(call, CertificateListResponse, (each) => each.list(request));
    }),
    unary("/quorate.Certificates/CertificateRevoke", CertificateRevokeRequest, (call, request) => {
      void certificates(call, CertificateRevokeResponse, (each) => each.revoke(request, revokerOf(call)));
    }),
    unary("/quorate.Witness/WitnessSet", WitnessSetRequest, (call, { location }) => {
      void witness(call, WitnessResponse, (each) => each.set(location));
    }),
    unary("/quorate.Witness/WitnessRemove", WitnessRemoveRequest, (call) => {
      void witness(call, WitnessResponse, (each) => each.remove());
    }),
    unary("/quorate.Diagnosis/DismissUnmerged", DismissUnmergedRequest, (call, request) => {
      dismissUnmerged?.(request);
      respond(call, DismissUnmergedResponse, { header: headerOf(member) });
    }),
  ];
}

/** Names the caller for the list of revocations. */
export function revokerOf(call: ServerCall): string {
  return `${userOf(call) ?? call.peerCommonName ?? "a client"} at ${addressOf(call).text}`;
}

/** The maximum number of one service's calls in progress. Each one asks the other voters. */
const CALLS_MAX = 16;

/**
 * Returns a function that responds to a call with the result of `run`, or with FAILED_PRECONDITION and the message with
 * which `run` rejects. Without `operations`, each call fails with `unavailableText`.
 */
function operationCalls<Operations>(member: MemberView, operations: Operations | undefined, unavailableText: string) {
  let callCount = 0;
  return async <Response extends object>(
    call: ServerCall,
    type: MessageType<Response>,
    run: (operations: Operations) => Promise<Partial<Omit<Response, "header">>>,
  ): Promise<void> => {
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
