/**
 * The join service's answer to an observer (join-service.ts). It gets a certificate, and nothing changes in the cluster. It shows one of two things:
 *
 *   an invitation      of either kind, that has not ended, and by which no member has come
 *   its certificate    by this authority, ended or not, with a signature by its key over the hosts that it asks for
 *
 * The second is asked here, and not with that certificate in a handshake, so that it works after the machine was switched off for a year.
 * Replaying such a request gains nothing: the new certificate is for the observer's key, which only the observer has.
 */

import { createPublicKey, type KeyObject, sign, verify, X509Certificate } from "node:crypto";
import type { ObserverAnswer, ObserverRequest } from "@quorate/lifecycle/join/join-service";
import { clockProblem, decodeJoinToken, endedText, isGenuine, NOT_GENUINE } from "@quorate/lifecycle/join/join-token";
import { type Clock, type Log, throwIfBroken } from "@quorate/world";
import { hostIn } from "../config/gathering.ts";
import { type Authority, isObservers, validityOf } from "../pki/authority.ts";

interface Admitting {
  readonly authority: Pick<Authority, "certificatePem" | "certifyObserver" | "invitationSecret">;
  readonly host: { isRemoved(id: bigint): boolean; members(): readonly { readonly id: bigint }[] };
  readonly clock: Clock;
  readonly log: Log;
}

const HOSTS_MAX = 100;

export function admitObserver(asked: ObserverRequest, admitting: Admitting): ObserverAnswer {
  const { authority, clock, log } = admitting;
  const { hosts, proof, nowMs } = asked;
  if (hosts.length > HOSTS_MAX)
    return { kind: "refused", why: `an observer's certificate has at most ${HOSTS_MAX} names` };
  try {
    const key = "code" in proof ? invitedKey(proof, nowMs, admitting) : knownKey(proof, hosts, authority);
    if (typeof key === "string") return { kind: "refused", why: key };
    const previous = "code" in proof ? null : validityOf(new X509Certificate(proof.certificate));
    const certificate = authority.certifyObserver(key, hosts, clock, previous);
    log.info("code" in proof ? "let an observer in" : "renewed an observer's certificate", { hosts });
    return { kind: "observer", certificate, authority: authority.certificatePem };
  } catch (error) {
    throwIfBroken(error);
    return { kind: "refused", why: `the observer's key or certificate cannot be used: ${(error as Error).message}` };
  }
}

/** The key to certify, or why not. */
function invitedKey(
  { code, publicKey }: { readonly code: string; readonly publicKey: string },
  nowMs: number,
  { authority, host, clock }: Admitting,
): KeyObject | string {
  if (!isGenuine(code, authority.invitationSecret)) return NOT_GENUINE;
  const { memberId, untilMs } = decodeJoinToken(code);
  // People take a used code for worthless, and leave it in unit files and lists of processes.
  if (host.isRemoved(memberId) || host.members().some(({ id }) => id === memberId))
    return 'the invitation was used by a member: "quorate cluster invite --observer" makes one for observers';
  if (clock.wallMs() > untilMs) return endedText(untilMs);
  return clockProblem(nowMs, clock.wallMs()) ?? createPublicKey(publicKey);
}

/** The key to certify, or why not. */
function knownKey(
  { certificate, signature }: { readonly certificate: string; readonly signature: string },
  hosts: readonly string[],
  authority: Admitting["authority"],
): KeyObject | string {
  const shown = new X509Certificate(certificate);
  const isKnown =
    shown.verify(new X509Certificate(authority.certificatePem).publicKey) &&
    isObservers(shown) &&
    verify("sha256", signedOf(hosts), shown.publicKey, Buffer.from(signature, "base64"));
  return isKnown
    ? shown.publicKey
    : "the certificate is not that of an observer of this cluster, or the key is another";
}

export function signatureOf(hosts: readonly string[], key: KeyObject): string {
  return sign("sha256", signedOf(hosts), key).toString("base64");
}

function signedOf(hosts: readonly string[]): Buffer {
  return Buffer.from(JSON.stringify(["quorate observer renewal", ...hosts]));
}

/** Null if the fields of a request's JSON are not those of one. */
export function observerRequestOf({ hosts, nowMs, proof }: Record<string, unknown>): ObserverRequest | null {
  const isHost = (each: unknown): each is string => typeof each === "string" && hostIn(each) === each;
  if (!Array.isArray(hosts) || !hosts.every(isHost) || typeof nowMs !== "number") return null;
  const { code, publicKey, certificate, signature } = (proof ?? {}) as Record<string, unknown>;
  const asked = { wants: "observer", hosts, nowMs } as const;
  if (typeof code === "string" && typeof publicKey === "string") return { ...asked, proof: { code, publicKey } };
  if (typeof certificate !== "string" || typeof signature !== "string") return null;
  return { ...asked, proof: { certificate, signature } };
}
