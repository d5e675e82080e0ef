/**
 * Revokes a user's client files before the user is deleted. A certificate holds only a name, so a user who is added again
 * would otherwise bring them back to life.
 *
 * The revocation comes first, so that a failure in between leaves a user who can be deleted again. In the other order, a
 * second attempt would find no user, and revoke nothing.
 */
import { StatusCode } from "@quorate/api";
import { throwIfBroken } from "@quorate/platform";
import type { ServerCall } from "@quorate/rpc";
import { callerOf } from "../../interceptors/caller-identity.ts";
import { afterRead } from "../../interceptors/unary-method.ts";
import type { MemberView } from "../../member-view.ts";
import { failWith } from "../../responses/respond.ts";
import { type CertificateOperations, revokerOf } from "../process-methods.ts";

/** The maximum number of revocations in progress. Each one asks the other voters. */
const IN_PROGRESS_MAX = 256;

export class UserRevocation {
  readonly #member: MemberView;
  readonly #certificates: Pick<CertificateOperations, "revokeUser">;
  #inProgressCount = 0;

  constructor(member: MemberView, certificates: Pick<CertificateOperations, "revokeUser">) {
    this.#member = member;
    this.#certificates = certificates;
  }

  /** Calls `remove` once the client files of the user `name` are revoked. Otherwise it fails the call. */
  before(call: ServerCall, name: string, remove: () => void): void {
    afterRead(this.#member, call, () => {
      // A deletion that will be refused must revoke nothing.
      const { auth } = this.#member.state;
      const refusal = auth.authorizeAdmin(callerOf(call));
      if (refusal !== null) return failWith(call, refusal);
      if (auth.isEnabled && name === "root") return failWith(call, "InvalidAuthManagement");
      if (auth.rolesOf(name) === null) return failWith(call, "UserNotFound");
      if (this.#inProgressCount >= IN_PROGRESS_MAX) return failWith(call, "TooManyRequests");

      void this.#revoke(call, name, remove);
    });
  }

  async #revoke(call: ServerCall, name: string, remove: () => void): Promise<void> {
    this.#inProgressCount++;
    try {
      await this.#certificates.revokeUser(name, revokerOf(call));
      // The call may have ended: the revocation closes the connection of a user who deletes itself.
      if (!this.#member.isStopping) remove();
    } catch (error) {
      throwIfBroken(error);
      const text = `etcdserver: the user was not deleted, because its client files could not be revoked: ${(error as Error).message}`;
      if (call.isOpen) call.fail(StatusCode.FailedPrecondition, text);
    }
    this.#inProgressCount--;
    this.#member.flush();
  }
}
