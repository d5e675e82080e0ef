/**
 * Issues and renews the certificates of observers outside the member list, as part of the join service
 * (join-service.ts). The membership does not change. An observer authenticates its request in one of two ways:
 *
 * - With a join token, for members or for observers. The token must not have expired or been used by a member.
 * - With its current certificate, which this CA must have issued but which may have expired. The observer also signs
 *   the hostnames that it requests, with the certificate's private key.
 *
 * Neither may be revoked. The current certificate is verified here, because the TLS handshake would reject an expired one. So renewal works
 * even after the observer's machine was switched off for a year. Replaying a renewal request gains nothing: the new
 * certificate is useless without the observer's private key.
 */
import { createPublicKey, type KeyObject } from "node:crypto";
import { type Clock, type Log, throwIfBroken } from "@quorate/platform";
import type { Validity } from "../pki/renewal.ts";
import type { JoinRegistry, ObserverAnswer, ObserverRequest } from "./join-service.ts";
import { clockProblem, decodeJoinToken, expiredText, isGenuine, notGenuineText } from "./join-token.ts";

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
    certifyObserver(
      publicKey: KeyObject,
      hosts: readonly string[],
      clock: Clock,
      previous: Validity | null,
      issuedAfter: readonly string[],
    ): string;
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
  /** Default: nothing is revoked or recorded. */
  readonly registry?: JoinRegistry;
  readonly host: { isRemoved(id: bigint): boolean; members(): readonly { readonly id: bigint }[] };
  readonly clock: Clock;
  readonly log: Log;
}

const HOSTS_MAX = 100;
const NOT_AN_OBSERVER = "the certificate is not that of an observer of this cluster, or the key is another";

export function admitObserver(asked: ObserverRequest, admission: ObserverAdmission): ObserverAnswer {
  const { authority, registry, clock, log } = admission;
  const { hosts, proof, nowMs } = asked;
  if (hosts.length > HOSTS_MAX)
    return { kind: "refused", why: `an observer's certificate has at most ${HOSTS_MAX} names` };
  try {
    const subject =
      "code" in proof
        ? subjectByToken(proof, nowMs, admission)
        : (admission.verifyRenewal(proof, hosts, authority.certificatePem) ?? NOT_AN_OBSERVER);
    if (typeof subject === "string") return { kind: "refused", why: subject };
    const revoked = "code" in proof ? registry?.checkToken(proof.code) : registry?.checkCertificate(proof.certificate);
    if (typeof revoked === "string") return { kind: "refused", why: revoked };
    const issuedAfter = registry?.revocationIdsOf(hosts[0] ?? "", "code" in proof ? null : proof.certificate) ?? [];
    const certificate = authority.certifyObserver(subject.key, hosts, clock, subject.previous, issuedAfter);
    const revokedKey = registry?.admitIssued(certificate, "code" in proof ? proof.code : null);
    if (typeof revokedKey === "string") return { kind: "refused", why: revokedKey };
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
  { authority, registry, host, clock }: ObserverAdmission,
): Subject | string {
  if (!isGenuine(code, authority.joinTokenSecret)) return notGenuineText(code, registry);
  const { memberId, untilMs } = decodeJoinToken(code);
  // Reject a join token that a member has already used. Operators assume that a used token is worthless, so they leave
  // it visible in systemd unit files and process listings.
  if (host.isRemoved(memberId) || host.members().some(({ id }) => id === memberId))
    return 'the join token was used by a member: "quorate cluster invite --observer" makes one for observers';
  if (clock.wallMs() > untilMs) return expiredText(untilMs);
  return clockProblem(nowMs, clock.wallMs()) ?? { key: createPublicKey(publicKey), previous: null };
}
