/** A new member's side of the join service (join-service.ts): it asks for a certificate, a place and a vote. */
import { createPublicKey } from "node:crypto";
import type { JoinClient, JoinClientWorld } from "@quorate/lifecycle/join/join-client";
import type { JoinAnswer } from "@quorate/lifecycle/join/join-service";
import { codeIn, decodeJoinToken } from "@quorate/lifecycle/join/join-token";
import { promotersOf } from "@quorate/lifecycle/join/start-plan";
import { type Bootstrap, BootstrapError } from "@quorate/member";
import { decodeMember, type Membership, mayJoin, VERSIONS } from "@quorate/membership";
import type { BuiltInCa } from "../pki/built-in-ca.ts";
import { joinClientOf } from "./join-http-client.ts";

export class JoiningMember {
  readonly #memberId: bigint;
  readonly #own: { readonly code: string; readonly peerUrl: string };
  readonly #client: JoinClient;

  /** Throws BadJoinToken. `peerUrl`: where the others will find this member. */
  constructor(token: string, peerUrl: string, deps: JoinClientWorld) {
    const joinToken = decodeJoinToken(token);
    this.#memberId = joinToken.memberId;
    this.#own = { code: codeIn(token), peerUrl };
    this.#client = joinClientOf(joinToken, deps);
  }

  /** Gets this member's certificate. Rejects with {@link BootstrapError}; nothing has changed then. */
  async obtainCertificate(ca: BuiltInCa): Promise<void> {
    const answer = await this.certificateFor(ca);
    ca.accept(answer.certificate, answer.authority, this.#own.code);
  }

  /** As {@link obtainCertificate}, but the caller stores the certificate. */
  async certificateFor(ca: BuiltInCa): Promise<Extract<JoinAnswer, { readonly kind: "certificate" }>> {
    const publicKey = createPublicKey(ca.memberKey()).export({ type: "spki", format: "pem" }) as string;
    const answer = await this.#client.ask({ ...this.#own, wants: "certificate", publicKey });
    if (!mayJoin(VERSIONS.etcd, [answer.version], false)) {
      throw new BootstrapError(`the cluster's version is ${answer.version}, which this release cannot join`);
    }
    return answer;
  }

  /** Becomes a learner of the cluster. The peer port has to be open. Rejects with {@link BootstrapError}. */
  async enter(): Promise<Bootstrap> {
    const { clusterId, members } = await this.#client.ask({ ...this.#own, wants: "place" });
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
    await this.#client.ask({ ...this.#own, wants: "vote" }, Number.POSITIVE_INFINITY, promoters);
  }
}
