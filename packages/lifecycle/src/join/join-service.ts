/**
 * The join service, which admits new members. A joining machine has no certificate yet, so the peer port serves one
 * route without a certificate: POST /join, authenticated by a join token (join-token.ts). The joining machine sends
 * three requests in order, named by their `wants` field, and may repeat each:
 *
 * 1. "certificate": the cluster's CA signs the machine's key. The machine can then bind its ports and connect to
 *    members.
 * 2. "place": the machine is added as a learner, and the leader sends it the data.
 * 3. "vote": the learner is promoted once it has caught up. If the join token names a member to replace, that member is
 *    removed.
 *
 * The member list may still have an old member at the joining machine's address. Step 2 removes the old member first.
 * That is safe because the joining machine now responds at that address, which proves that the old member is gone.
 *
 * The cluster does not change until step 2, so every problem with the joining machine is reported before the learner is
 * added.
 *
 * An observer stays outside the member list, and requests only a certificate (observer-admission.ts).
 */
import { createPublicKey, type KeyObject } from "node:crypto";
import { isIP } from "node:net";
import { ERRORS, type ErrorKind } from "@quorate/api";
import type { Change } from "@quorate/health";
import {
  advanceMembershipChange,
  type MembershipChangeOutcome,
  Reconfiguration,
  type Member as RunningMember,
} from "@quorate/member";
import { encodeMember, idText, type Member, parseUrl } from "@quorate/membership";
import { assert, type Clock, type Log, throwIfBroken } from "@quorate/platform";
import { JOIN_TOKEN_ADVICE, UNREACHABLE_JOINER } from "../bootstrap/operator-advice.ts";
import {
  clockProblem,
  decodeJoinToken,
  expiredText,
  FOR_OBSERVERS,
  isGenuine,
  notGenuineText,
  peerOf,
} from "./join-token.ts";

export interface JoinRequest {
  readonly code: string;
  /** The joining member's peer URL. */
  readonly peerUrl: string;
  readonly wants: "certificate" | "place" | "vote";
  /** For "certificate": the joining member's public key, SPKI as PEM. */
  readonly publicKey?: string;
  /** For "certificate": the joining member's clock, in milliseconds since 1970. */
  readonly nowMs?: number;
  /** For "certificate": always true. The machine discards a CA rotation that the cluster lacks. */
  readonly discardsRotation?: boolean;
}

export interface ObserverRequest {
  readonly wants: "observer";
  /** The IP addresses and DNS names at which clients reach the observer. */
  readonly hosts: readonly string[];
  /** The observer's clock, in milliseconds since 1970. */
  readonly nowMs: number;
  /**
   * The observer's credentials. `publicKey` is SPKI and `certificate` is X.509, both as PEM. `signature` is the
   * observer's signature over `hosts`; see {@link signatureOf}.
   */
  readonly proof:
    | { readonly code: string; readonly publicKey: string }
    | { readonly certificate: string; readonly signature: string };
}

export type ObserverAnswer =
  /**
   * The observer was admitted. `certificate` is the observer's certificate followed by the CA certificate. `authority`
   * is the CA certificate alone. Both fields are PEM.
   */
  | { readonly kind: "observer"; readonly certificate: string; readonly authority: string }
  | { readonly kind: "refused"; readonly why: string };

export type JoinAnswer =
  /**
   * The response to a "certificate" request. `certificate` is the joining member's certificate followed by the CA
   * certificate, as PEM. `hasMemberThere` is true if the member list already has a member at the joining member's
   * address.
   */
  | {
      readonly kind: "certificate";
      readonly certificate: string;
      readonly authority: string;
      readonly version: string;
      readonly hasMemberThere?: boolean;
    }
  /** The joining member was added as a learner. `members` are in the JSON format of membership/src/member-json.ts. */
  | { readonly kind: "place"; readonly clusterId: string; readonly members: readonly string[] }
  | { readonly kind: "vote" }
  | Extract<ObserverAnswer, { readonly kind: "observer" }>
  /** The join request cannot be handled yet, so the client should retry shortly. */
  | { readonly kind: "later"; readonly why: string }
  /** The client should resend the join request to one of these peers, each given as `host:port`. */
  | { readonly kind: "elsewhere"; readonly peers: readonly string[] }
  /** Permanently rejected. `why` is one human-readable sentence. */
  | { readonly kind: "refused"; readonly why: string; readonly isRemoved?: boolean };

/** The member operations that the join service uses. */
export interface JoinHost {
  readonly clusterId: bigint;
  /** Returns the cluster version; "not_decided" if there is none yet. */
  clusterVersion(): string;
  members(): readonly Member[];
  isRemoved(id: bigint): boolean;
  /** Returns the leader's ID; 0n if no leader is known. */
  leader(): bigint;
  isConnected(id: bigint): boolean;
  hasWitness(): boolean;
  add(member: Member, done: (error: ErrorKind | null) => void): void;
  changeMembership(change: Change, done: (outcome: MembershipChangeOutcome) => void): void;
}

export function hostOf(member: RunningMember): JoinHost {
  const reconfiguration = new Reconfiguration(member);
  return {
    clusterId: member.state.membership.clusterId,
    clusterVersion: () => member.state.membership.clusterVersion ?? "not_decided",
    members: () => member.state.membership.members(),
    isRemoved: (id) => member.state.membership.isRemoved(id),
    leader: () => member.consensus.leader,
    isConnected: (id) => id === member.id || member.network.activeSinceMs(id) !== null,
    hasWitness: () => member.state.membership.witness !== null,
    add: (added, done) => {
      reconfiguration.add(added, null, (_members, error) => done(error));
      member.flush();
    },
    changeMembership: (change, done) => advanceMembershipChange(member, change, done),
  };
}

/** The certificate registry, as the join service uses it. Each check returns the reason for a rejection, or null. */
export interface JoinRegistry {
  /** Says why this member does not know all revocations yet; null once it does. */
  unsyncedReason(): string | null;
  /** Checks a join token, without verifying it. Throws BadJoinToken. */
  checkToken(token: string): string | null;
  /** Checks a certificate that one of the cluster's CAs has signed, given as PEM, and records it if it passes. */
  checkCertificate(certificate: string): string | null;
  /**
   * Checks a certificate that was just signed, whose key may be revoked, and records it if it passes. `token` is the join
   * token with which it was requested, or null for a renewal.
   */
  admitIssued(certificate: string, token: string | null): string | null;
  /**
   * Returns the IDs of the revocations that a new certificate for an observer at this address is issued after. `previous`
   * is the verified certificate that it renews, as PEM, or null.
   */
  revocationIdsOf(address: string, previous: string | null): readonly string[];
}

export interface JoinServiceOptions {
  /** Default: nothing is revoked or recorded. */
  readonly registry?: JoinRegistry;
  /** The cluster's CA. */
  readonly authority: {
    /** True if this member has the CA's private key. Without the key, the other fields are unused. */
    readonly hasKey: boolean;
    readonly joinTokenSecret: Buffer;
    readonly certificatePem: string;
    /** Returns a member's certificate, followed by the CA's, as PEM. */
    certify(publicKey: KeyObject, host: string, clock: Clock, names?: readonly string[]): string;
  };
  readonly admitObserver: (asked: ObserverRequest) => ObserverAnswer;
  readonly host: JoinHost;
  readonly client: {
    /** GET /members. `isOtherService` means that something responded, but not with a member list. Never rejects. */
    members(
      urls: readonly string[],
      limitMs: number,
    ): Promise<
      | { readonly kind: "answered" }
      | { readonly kind: "unreachable"; readonly message: string; readonly isOtherService?: boolean }
    >;
  };
  readonly clock: Clock;
  readonly log: Log;
  /** Additional DNS names for members' certificates, besides their addresses. Default: none. */
  readonly names?: readonly string[];
  /** False while the member is starting, when its member list may be stale. Default: true. */
  readonly isServing?: () => boolean;
}

const REACH_MS = 3_000;
const NO_MAJORITY =
  'most members have to be connected for 5 seconds; if most are permanently lost, "quorate cluster rescue" recovers the cluster without them';

export class JoinService {
  readonly #options: JoinServiceOptions;
  /** Why the last request failed, or "". Any caller can repeat a failure, so it is logged once until an answer succeeds. */
  #problem = "";

  constructor(options: JoinServiceOptions) {
    this.#options = options;
  }

  /** A failure of this member, such as an unreadable CA key, is logged and answered with "later". */
  async answer(asked: JoinRequest | ObserverRequest): Promise<JoinAnswer> {
    try {
      const answer = await this.#decide(asked);
      this.#problem = "";
      return answer;
    } catch (error) {
      throwIfBroken(error);
      const { message } = error as Error;
      if (message !== this.#problem)
        this.#options.log.warn("cannot answer a new member", { wants: asked.wants, error });
      this.#problem = message;
      return { kind: "later", why: "the member that was asked has failed; see its log output" };
    }
  }

  async #decide(asked: JoinRequest | ObserverRequest): Promise<JoinAnswer> {
    const { host, authority, registry, clock } = this.#options;
    if (this.#options.isServing?.() === false) return { kind: "later", why: "the member that was asked is starting" };
    if (!authority.hasKey) return this.#elsewhere((member) => !member.isLearner);
    const unsynced = registry?.unsyncedReason() ?? null;
    if (unsynced !== null) return { kind: "later", why: `the member that was asked admits nobody: ${unsynced}` };
    // Read first, so that an unreadable key postpones an observer too, instead of rejecting it.
    const { joinTokenSecret } = authority;
    if (asked.wants === "observer") return this.#options.admitObserver(asked);
    if (!isGenuine(asked.code, joinTokenSecret)) return refused(notGenuineText(asked.code, registry));
    const { memberId, replaces, untilMs } = decodeJoinToken(asked.code);
    if (memberId === FOR_OBSERVERS) {
      return refused(
        `this join token is for observers: add --observer, or for a member that votes ${JOIN_TOKEN_ADVICE}`,
      );
    }
    if (host.isRemoved(memberId))
      return {
        kind: "refused",
        why: `this join token was used by a member that has been removed or replaced since: ${JOIN_TOKEN_ADVICE}`,
        isRemoved: true,
      };
    const known = host.members().find(({ id }) => id === memberId);
    // A machine that has become a voter with the token only asks again because it has missed the response.
    const revoked = known?.isLearner === false ? null : (registry?.checkToken(asked.code) ?? null);
    if (revoked !== null) return refused(revoked);
    if (known === undefined && clock.wallMs() > untilMs) return refused(expiredText(untilMs));
    if (known !== undefined && !known.peerUrls.includes(asked.peerUrl)) return usedBy(known);
    const there = host.members().find(({ id, peerUrls }) => id !== memberId && peerUrls.includes(asked.peerUrl));
    if (there !== undefined && asked.wants === "certificate" && host.isConnected(there.id)) {
      return {
        kind: "later",
        why: `the member at ${asked.peerUrl} still runs: stop it, or give this one another --address`,
      };
    }
    // A machine quarantines its old member's files once it has a certificate. Only another member's election proves that
    // those files are not the only copy of writes which the old member committed with the witness.
    if (there?.isLearner === false && host.hasWitness() && [0n, there.id].includes(host.leader())) {
      return {
        kind: "later",
        why: `no other member has taken over from the one at ${asked.peerUrl}, whose data may be the only copy of the last writes: keep it, and see "quorate cluster status"`,
      };
    }
    switch (asked.wants) {
      case "certificate":
        return this.#certify(asked, known);
      case "place":
        return this.#addLearner(asked.peerUrl, memberId, known, there);
      case "vote":
        return this.#vote(asked.peerUrl, replaces, known);
      default:
        return asked satisfies never;
    }
  }

  #certify(
    { code, peerUrl, publicKey = "", nowMs, discardsRotation }: JoinRequest,
    known: Member | undefined,
  ): JoinAnswer {
    const { authority, host, clock } = this.#options;
    if (known !== undefined && known.clientUrls.length > 0) {
      return refused(`the member of this join token has run and lost its data: ${JOIN_TOKEN_ADVICE}`);
    }
    // Such a machine may bring a rotation without its key, and the voters would delete the only CA key for it.
    if (discardsRotation !== true) return refused("this release is too old to join: upgrade it to 1.3.0 or later");
    const offClock = nowMs === undefined ? null : clockProblem(nowMs, clock.wallMs());
    if (offClock !== null) return refused(offClock);
    // Members' certificates may carry extra DNS names. Leave out any that is an existing member's hostname. Voters are
    // recognized by the hostname in their certificate, so the joining machine could otherwise pass for a voter and
    // fetch the CA's private key.
    const taken = host.members().flatMap(({ peerUrls }) => peerUrls.map((url) => parseUrl(url).host));
    const names = this.#options.names?.filter((name) => !taken.includes(name));
    const certificate = authority.certify(createPublicKey(publicKey), parseUrl(peerUrl).host, clock, names);
    const revoked = this.#options.registry?.admitIssued(certificate, code) ?? null;
    if (revoked !== null) return refused(`${revoked}: delete the data directory, so that the member gets a new key`);
    const hasMemberThere = host.members().some(({ peerUrls }) => peerUrls.includes(peerUrl));
    return {
      kind: "certificate",
      certificate,
      authority: authority.certificatePem,
      version: host.clusterVersion(),
      hasMemberThere,
    };
  }

  async #addLearner(
    peerUrl: string,
    id: bigint,
    known: Member | undefined,
    there: Member | undefined,
  ): Promise<JoinAnswer> {
    const { host, client } = this.#options;
    if (known === undefined) {
      const reached = await client.members([peerUrl], REACH_MS);
      if (reached.kind === "unreachable" && reached.isOtherService !== true) {
        const why = `${UNREACHABLE_JOINER} ${peerUrl}: ${reached.message}`;
        // A new or changed DNS record takes a while to propagate, so retry.
        return isIP(parseUrl(peerUrl).host) === 0 ? { kind: "later", why } : refused(why);
      }
      if (host.leader() === 0n) return { kind: "later", why: NO_MAJORITY };
      if (there !== undefined) {
        // The member list has an old member at the joining machine's address. Remove the old member only if it is
        // really gone. The GET /members request above shows what runs at that address: a joining machine responds with
        // "has not started", while a running member responds with a member list.
        if (reached.kind === "answered") return refused(`the cluster already has a running member at ${peerUrl}`);
        const waiting = await this.#changeMembership({ toAdd: [], toRemove: [idText(there.id)] });
        if (waiting !== null) return waiting;
      }
      const member = { id, peerUrls: [peerUrl], isLearner: true, name: "", clientUrls: [] };
      const error = await new Promise<ErrorKind | null>((resolve) => host.add(member, resolve));
      if (error === "UnhealthyCluster") return { kind: "later", why: NO_MAJORITY };
      if (error !== null && error !== "MemberExists") return { kind: "later", why: ERRORS[error].message };
      // Another machine may have used the join token in the meantime.
      const added = host.members().find((each) => each.id === id);
      if (added === undefined) return { kind: "later", why: "the member that was asked does not know this one yet" };
      if (!added.peerUrls.includes(peerUrl)) return usedBy(added);
      const isAlone = host.members().every((each) => each.id === id || !each.peerUrls.includes(peerUrl));
      assert(isAlone, "the member that had the joining member's address is removed before the slot is assigned");
    }
    return { kind: "place", clusterId: idText(host.clusterId), members: host.members().map(encodeMember) };
  }

  async #vote(peerUrl: string, replaces: bigint, known: Member | undefined): Promise<JoinAnswer> {
    if (known === undefined) return { kind: "later", why: "the member that was asked does not know this one yet" };
    if (!known.isLearner) return { kind: "vote" };
    const toRemove = replaces === 0n ? [] : [idText(replaces)];
    return (await this.#changeMembership({ toAdd: [peerUrl], toRemove })) ?? { kind: "vote" };
  }

  /**
   * Resolves with null once the membership change is applied; otherwise with a redirect or a request to retry later.
   */
  async #changeMembership(change: Change): Promise<JoinAnswer | null> {
    const { host } = this.#options;
    const outcome = await new Promise<MembershipChangeOutcome>((resolve) => host.changeMembership(change, resolve));
    if (outcome.kind === "not leader") return this.#elsewhere((member) => member.id === host.leader());
    return outcome.kind === "done" ? null : { kind: "later", why: outcome.why };
  }

  #elsewhere(isWanted: (member: Member) => boolean): JoinAnswer {
    const members = this.#options.host.members().filter(isWanted);
    const peers = members.flatMap(({ peerUrls }) => peerUrls.map(peerOf));
    return peers.length === 0 ? { kind: "later", why: "no member leads at the moment" } : { kind: "elsewhere", peers };
  }
}

function refused(why: string): JoinAnswer {
  return { kind: "refused", why };
}

function usedBy({ peerUrls }: Member): JoinAnswer {
  return refused(`the join token was used by the member at ${peerUrls.join()}; create one for each`);
}
