/**
 * The joining member's side of the join protocol (join-service.ts): it requests a certificate, then learner membership,
 * and then promotion to voter.
 */
import { createPublicKey, type KeyObject } from "node:crypto";
import type { BuiltInCa } from "@quorate/host/pki/built-in-ca";
import type { JoinClient, JoinClientDeps } from "@quorate/lifecycle/join/join-client";
import type { JoinAnswer } from "@quorate/lifecycle/join/join-service";
import { codeIn, decodeJoinToken } from "@quorate/lifecycle/join/join-token";
import { promotersOf } from "@quorate/lifecycle/join/start-plan";
import { type Bootstrap, BootstrapError } from "@quorate/member";
import { decodeMember, type Membership, mayJoin, VERSIONS } from "@quorate/membership";
import { joinClientOf } from "./join-http-client.ts";

export class JoiningMember {
  readonly #memberId: bigint;
  readonly #own: { readonly code: string; readonly peerUrl: string };
  readonly #client: JoinClient;

  /**
   * `peerUrl` is the URL that this member advertises to its peers. Throws BadJoinToken if `token` cannot be decoded.
   */
  constructor(token: string, peerUrl: string, deps: JoinClientDeps) {
    const joinToken = decodeJoinToken(token);
    this.#memberId = joinToken.memberId;
    this.#own = { code: codeIn(token), peerUrl };
    this.#client = joinClientOf(joinToken, deps);
  }

  /**
   * Obtains and stores this member's certificate. On failure, rejects with {@link BootstrapError} and changes nothing.
   * `newKey` replaces the machine's key. Default: that key stays.
   */
  async obtainCertificate(ca: BuiltInCa, newKey?: KeyObject): Promise<void> {
    const answer = await this.certificateFor(ca, newKey);
    if (newKey !== undefined) ca.replaceKey(newKey);
    ca.accept(answer.certificate, answer.authority, this.#own.code);
  }

  /** Like {@link obtainCertificate}, but the caller stores the certificate. */
  async certificateFor(
    ca: BuiltInCa,
    key: KeyObject = ca.memberKey(),
  ): Promise<Extract<JoinAnswer, { readonly kind: "certificate" }>> {
    const publicKey = createPublicKey(key).export({ type: "spki", format: "pem" }) as string;
    const answer = await this.#client.ask({ ...this.#own, wants: "certificate", publicKey, discardsRotation: true });
    if (!mayJoin(VERSIONS.etcd, [answer.version], false)) {
      throw new BootstrapError(`the cluster's version is ${answer.version}, which this release cannot join`);
    }
    return answer;
  }

  /** Joins the cluster as a learner. The peer port must already be open. Rejects with {@link BootstrapError}. */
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

  /**
   * Resolves when this member has caught up and been promoted to voter. Rejects with {@link BootstrapError} if it can
   * never be promoted.
   */
  async untilVoter(membership: Pick<Membership, "voters">): Promise<void> {
    const promoters = (named: readonly string[]): string[] => promotersOf(named, membership.voters());
    await this.#client.ask({ ...this.#own, wants: "vote" }, Number.POSITIVE_INFINITY, promoters);
  }
}
