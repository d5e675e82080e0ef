/** Verifies the certificate chain that a TLS peer presented. */
import type { X509Certificate } from "node:crypto";
import { isNamed, mismatchText } from "./alternative-names.ts";
import { readCertificate } from "./certificate.ts";
import { UnreadableCertificate } from "./der.ts";
import { type RefusalCode, type Verdict, type VerifyOptions, verify } from "./verify.ts";

/**
 * Checks that a certificate is trusted and valid for `host` (null: any host). `presented` is the leaf, followed by the
 * other certificates sent with it.
 */
export function verifyPeer(
  presented: readonly X509Certificate[],
  options: VerifyOptions,
  host: string | null,
): Verdict {
  try {
    const [leaf, ...intermediates] = presented.map(readCertificate);
    if (leaf === undefined) return refused("tls: no certificate was shown");
    const verdict = verify(leaf, intermediates, options);
    if ("refusal" in verdict) return unverified(verdict.refusal.text, verdict.refusal.code);
    if (host === null || isNamed(leaf.names, host)) return verdict;
    return unverified(mismatchText(leaf.names, host), "ERR_TLS_CERT_ALTNAME_INVALID");
  } catch (error) {
    if (error instanceof UnreadableCertificate) return refused(`tls: failed to parse certificate: ${error.message}`);
    throw error;
  }
}

function unverified(text: string, code: RefusalCode): Verdict {
  return refused(`tls: failed to verify certificate: ${text}`, code);
}

function refused(text: string, code: RefusalCode = "CERT_REJECTED"): Verdict {
  return { refusal: { text, code } };
}
