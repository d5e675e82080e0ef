/**
 * Support for `quorate cluster certificates`: fetches and checks the certificates of running members, and requests
 * renewals.
 */
import { createPrivateKey, type X509Certificate } from "node:crypto";
import { connect } from "node:net";
import { CaPool, certificatesIn, pemText, verifyPeer } from "@quorate/certificates";
import { inspectCertificates } from "@quorate/certificates/machine";
import { ioTimeout } from "@quorate/platform";
import { MachineTimers } from "../system/clock.ts";
import type { ServerAddress } from "../tls/client-tls.ts";
import { causeOf } from "../tls/pem-files.ts";
import { peerClientOf } from "./own-key-requests.ts";

export { readCachedMemberList } from "../data-directory/member-list-cache.ts";
export { pemText };

/**
 * Fetches the certificate chain that the server at `to` presents, leaf first, without verifying it. Rejects with a
 * user-facing Error.
 */
export async function certificatesAt(to: ServerAddress, timeoutMs: number): Promise<readonly X509Certificate[]> {
  const socket = connect(to);
  const timer = ioTimeout(new MachineTimers(), timeoutMs, () =>
    socket.destroy(new Error(`no answer within ${timeoutMs / 1000} s`)),
  );
  try {
    return await inspectCertificates(socket, "host" in to ? to.host : "localhost");
  } catch (error) {
    // Fall back to the code, because the connection error for a host with several addresses has no message.
    throw new Error(causeOf(error) || (error as NodeJS.ErrnoException).code, { cause: error });
  } finally {
    timer.cancel();
  }
}

/** Parses the certificates in a PEM file. Throws an Error whose message refers to the file as "it". */
export function certificatesInFile(contents: Uint8Array | string): X509Certificate[] {
  return certificatesIn(pemText(contents));
}

/**
 * Throws if a PEM file has an unencrypted private key that matches none of its `certificates`. The message refers to
 * the file as "it".
 */
export function checkKeyInFile(contents: Uint8Array, certificates: readonly X509Certificate[]): void {
  const text = pemText(contents);
  if (!text.includes("PRIVATE KEY-----") || text.includes("ENCRYPTED")) return;
  const key = createPrivateKey(text);
  if (!certificates.some((each) => each.checkPrivateKey(key)))
    throw new Error("it has no certificate that fits its key");
}

/**
 * Returns why a verifier that trusts `authorities` rejects the presented leaf certificate, ignoring host names and
 * validity dates. Returns null if it is accepted.
 */
export function rejectionApartFromDates(
  presented: readonly X509Certificate[],
  authorities: readonly X509Certificate[],
  purpose: "client" | "server",
): string | null {
  // Verify at a time when the leaf certificate is valid, so that the verifier gets past the date check and checks the
  // signature.
  const wallMs = Date.parse(presented[0]!.validTo);
  const verdict = verifyPeer(
    presented,
    { authorities: CaPool.readable(authorities.map(String)), purpose, wallMs },
    null,
  );
  if (!("refusal" in verdict)) return null;
  const { code, text } = verdict.refusal;
  return code === "CERT_HAS_EXPIRED" || code === "CERT_NOT_YET_VALID" ? null : text;
}

/**
 * Asks a member to renew its certificate, authenticating with the member certificate in `dataDirectory`. Resolves with
 * an error message, or with null on success. Throws if the certificates in that directory are unusable.
 */
export async function requestRenewal(
  dataDirectory: string,
  peerUrls: readonly string[],
  timeoutMs: number,
): Promise<string | null> {
  const outcome = await peerClientOf(dataDirectory, timeoutMs).renew(peerUrls, timeoutMs);
  return outcome.kind === "renewed" ? null : outcome.message;
}
