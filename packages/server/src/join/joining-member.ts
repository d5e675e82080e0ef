/** A new member's side of the join service (join-service.ts): it asks for a certificate, a place and a vote. */
import { createPublicKey } from "node:crypto";
import type { JoinClient, JoinClientWorld } from "@quorate/lifecycle/join/join-client";
import type { JoinAnswer } from "@quorate/lifecycle/join/join-service";
import { codeIn, decodeJoinToken } from "@quorate/lifecycle/join/join-token";
import { promotersOf } from "@quorate/lifecycle/join/start-plan";
import { type Bootstrap, BootstrapError } from "@quorate/member";
import { decodeMember, type Membership, mayJoin, VERSIONS } from "@quorate/membership";
import type { Authority } from "../pki/built-in-ca.ts";
import { joinClientOf } from "./join-http-client.ts";

export class Newcomer {
  readonly #memberId: bigint;
  readonly #own: { readonly code: string; readonly peerUrl: string };
  readonly #caller: JoinClient;

  /** Throws BadJoinToken. `peerUrl`: where the others will find this member. */
  constructor(code: string, peerUrl: string, world: JoinClientWorld) {
    const invitation = decodeJoinToken(code);
    this.#memberId = invitation.memberId;
    this.#own = { code: codeIn(code), peerUrl };
    this.#caller = joinClientOf(invitation, world);
  }

  /** Gets this member's certificate. Rejects with {@link BootstrapError}; nothing has changed then. */
  async introduce(authority: Authority): Promise<void> {
    const answer = await this.certificateFor(authority);
    authority.accept(answer.certificate, answer.authority, this.#own.code);
  }

  /** As {@link introduce}, but the caller stores the certificate. */
  async certificateFor(authority: Authority): Promise<Extract<JoinAnswer, { readonly kind: "certificate" }>> {
    const publicKey = createPublicKey(authority.memberKey()).export({ type: "spki", format: "pem" }) as string;
    const answer = await this.#caller.ask({ ...this.#own, wants: "certificate", publicKey });
    if (!mayJoin(VERSIONS.etcd, [answer.version], false)) {
      throw new BootstrapError(`the cluster's version is ${answer.version}, which this release cannot join`);
    }
    return answer;
  }

  /** Becomes a learner of the cluster. The peer port has to be open. Rejects with {@link BootstrapError}. */
  async enter(): Promise<Bootstrap> {
    const { clusterId, members } = await this.#caller.ask({ ...this.#own, wants: "place" });
    return {
      kind: "join",
      memberId: this.#memberId,
      clusterId: BigInt(`0x${clusterId}`),
      members: members.map(decodeMember),
      token: "",
    };
  }

  /** Resolves when this member has a vote: once it has caught up. Rejects with {@link BootstrapError} if it will never get one. */
  async untilVoter(membership: Pick<Membership, "voters">): Promise<void> {
    const promoters = (named: readonly string[]): string[] => promotersOf(named, membership.voters());
    await this.#caller.ask({ ...this.#own, wants: "vote" }, Number.POSITIVE_INFINITY, promoters);
  }
}
