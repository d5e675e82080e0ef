/** What `quorate cluster certificates` asks of running members: which certificates they show, and to make new ones. */
import { createPrivateKey, type X509Certificate } from "node:crypto";
import { connect } from "node:net";
import { Authorities, certificatesIn, judge, pemText } from "@quorate/certificates";
import { glanceAt } from "@quorate/certificates/machine";
import { silentLog } from "@quorate/platform";
import { configOf } from "../config/config.ts";
import { PeerClient } from "../peers/peer-client.ts";
import { MachineClock, MachineTimers } from "../system/clock.ts";
import type { ServerAddress } from "../tls/client-tls.ts";
import { Credentials } from "../tls/credentials.ts";
import { causeOf } from "../tls/pem-files.ts";
import { ownCertificates } from "./local-ca.ts";

export { readCachedMemberList } from "../data-directory/member-list-cache.ts";

/** The certificates that the server at `to` shows, good or not, its own first. Rejects with an Error for people. */
export async function certificatesAt(to: ServerAddress, timeoutMs: number): Promise<readonly X509Certificate[]> {
  const socket = connect(to);
  const timer = setTimeout(() => socket.destroy(new Error(`no answer within ${timeoutMs / 1000} s`)), timeoutMs);
  try {
    return await glanceAt(socket, "host" in to ? to.host : "localhost");
  } catch (error) {
    // The error for a name with several addresses has no message.
    throw new Error(causeOf(error) || (error as NodeJS.ErrnoException).code, { cause: error });
  } finally {
    clearTimeout(timer);
  }
}

/** The certificates in a PEM file. Throws an Error that says what is wrong with "it". */
export function certificatesInFile(contents: Uint8Array | string): X509Certificate[] {
  return certificatesIn(pemText(contents));
}

/** Throws an Error about "it" if a PEM file has an unencrypted private key that fits none of its `certificates`. */
export function checkKeyInFile(contents: Uint8Array, certificates: readonly X509Certificate[]): void {
  const text = pemText(contents);
  if (!text.includes("PRIVATE KEY-----") || text.includes("ENCRYPTED")) return;
  const key = createPrivateKey(text);
  if (!certificates.some((each) => each.checkPrivateKey(key)))
    throw new Error("it has no certificate that fits its key");
}

/**
 * Why a verifier that trusts `authorities` refuses the first of `presented` for any host; null if it accepts it, or if only the dates are wrong.
 */
export function rejectionApartFromDates(
  presented: readonly X509Certificate[],
  authorities: readonly X509Certificate[],
  purpose: "client" | "server",
): string | null {
  // At this time the leaf itself is valid, so the verifier goes on to its signature.
  const wallMs = Date.parse(presented[0]!.validTo);
  const verdict = judge(
    presented,
    { authorities: Authorities.readable(authorities.map(String)), purpose, wallMs },
    null,
  );
  if (!("refusal" in verdict)) return null;
  const { code, text } = verdict.refusal;
  return code === "CERT_HAS_EXPIRED" || code === "CERT_NOT_YET_VALID" ? null : text;
}

/**
 * Tells a member, in the name of the one in `dataDirectory`, to renew its certificate. Resolves with what went wrong, or with null. Throws
 * if the certificates in that directory cannot be used.
 */
export async function requestRenewal(
  dataDirectory: string,
  peerUrls: readonly string[],
  timeoutMs: number,
): Promise<string | null> {
  const { caFile, certFile, keyFile } = ownCertificates(dataDirectory)!;
  const flags = { "peer-trusted-ca-file": caFile, "peer-cert-file": certFile, "peer-key-file": keyFile };
  const { peerTls } = configOf(
    new Map(Object.entries({ ...flags, "listen-peer-urls": "https://localhost:2380" })),
    true,
  );
  const tls = new Credentials(peerTls, new MachineClock(), silentLog);
  const client = new PeerClient({ tls, electionTimeoutMs: timeoutMs, timers: new MachineTimers() });
  const outcome = await client.renew(peerUrls, timeoutMs);
  return outcome.kind === "renewed" ? null : outcome.message;
}
