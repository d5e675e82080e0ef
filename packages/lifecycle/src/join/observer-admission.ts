/**
 * Handles the request with which an observer (a read replica outside the Raft membership) obtains or renews its
 * certificate from the join service (join-service.ts). The membership does not change. The observer authenticates in
 * one of two ways:
 *
 *   a join token       for members or for observers, that has not expired and that no member has used
 *   its certificate    issued by this CA, expired or not, with a signature by its key over the requested hosts
 *
 * The certificate is verified here instead of in the TLS handshake, so that renewal works after the machine was
 * switched off for a year. Replaying such a request gains nothing: the new certificate is for the observer's key, which
 * only the observer has.
 */
import { createPublicKey, type KeyObject } from "node:crypto";
import { type Clock, type Log, throwIfBroken } from "@quorate/platform";
import type { Validity } from "../pki/renewal.ts";
import type { ObserverAnswer, ObserverRequest } from "./join-service.ts";
import { clockProblem, decodeJoinToken, expiredText, isGenuine, NOT_GENUINE } from "./join-token.ts";

/** An observer's public key, and the validity period of its current certificate (null if it has none). */
export interface Subject {
  readonly key: KeyObject;
  readonly previous: Validity | null;
}

export interface ObserverAdmission {
  /** The cluster's CA, whose private key this member has. */
  readonly authority: {
    readonly joinTokenSecret: Buffer;
    readonly certificatePem: string;
    /** Returns an observer's certificate, followed by the CA's, as PEM. */
    certifyObserver(publicKey: KeyObject, hosts: readonly string[], clock: Clock, previous: Validity | null): string;
  };
  /**
   * Verifies an observer's renewal request. Returns null unless this CA has issued the certificate to an observer, and
   * the certificate's key has signed `hosts`. Throws if the request is malformed.
   */
  readonly verifyRenewal: (
    proof: { readonly certificate: string; readonly signature: string },
    hosts: readonly string[],
    caPem: string,
  ) => Subject | null;
  readonly host: { isRemoved(id: bigint): boolean; members(): readonly { readonly id: bigint }[] };
  readonly clock: Clock;
  readonly log: Log;
}

const HOSTS_MAX = 100;
const NOT_AN_OBSERVER = "the certificate is not that of an observer of this cluster, or the key is another";

export function admitObserver(asked: ObserverRequest, admission: ObserverAdmission): ObserverAnswer {
  const { authority, clock, log } = admission;
  const { hosts, proof, nowMs } = asked;
  if (hosts.length > HOSTS_MAX)
    return { kind: "refused", why: `an observer's certificate has at most ${HOSTS_MAX} names` };
  try {
    const subject =
      "code" in proof
        ? subjectByToken(proof, nowMs, admission)
        : (admission.verifyRenewal(proof, hosts, authority.certificatePem) ?? NOT_AN_OBSERVER);
    if (typeof subject === "string") return { kind: "refused", why: subject };
    const certificate = authority.certifyObserver(subject.key, hosts, clock, subject.previous);
    log.info("code" in proof ? "admitted an observer" : "renewed an observer's certificate", { hosts });
    return { kind: "observer", certificate, authority: authority.certificatePem };
  } catch (error) {
    throwIfBroken(error);
    return { kind: "refused", why: `the observer's key or certificate cannot be used: ${(error as Error).message}` };
  }
}

/** Returns the key to certify, or the reason why the join token is rejected. */
function subjectByToken(
  { code, publicKey }: { readonly code: string; readonly publicKey: string },
  nowMs: number,
  { authority, host, clock }: ObserverAdmission,
): Subject | string {
  if (!isGenuine(code, authority.joinTokenSecret)) return NOT_GENUINE;
  const { memberId, untilMs } = decodeJoinToken(code);
  // Reject a join token that a member has already used. Operators assume that a used token is worthless, so they leave
  // it visible in systemd unit files and process listings.
  if (host.isRemoved(memberId) || host.members().some(({ id }) => id === memberId))
    return 'the join token was used by a member: "quorate cluster invite --observer" makes one for observers';
  if (clock.wallMs() > untilMs) return expiredText(untilMs);
  return clockProblem(nowMs, clock.wallMs()) ?? { key: createPublicKey(publicKey), previous: null };
}
