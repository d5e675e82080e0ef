/**
 * Checks, for `quorate cluster status`, that the validity period of the trusted built-in CA certificate has begun. No
 * other check would notice a certificate that is not yet valid, for two reasons. Members of earlier releases do not
 * report when their certificates become valid, and local connections do not use TLS.
 */

import { readFileSync } from "node:fs";
import { type Finding, finding } from "@quorate/health";
import { isBuiltInCaFile } from "@quorate/host/pki/local-ca";
import { utcTimeText } from "@quorate/platform/formats";

/**
 * Returns a finding (a problem for `cluster status` to report) if the command trusts a built-in CA certificate that is
 * not yet valid. `caFile` is a path or PEM text. `caFile` is null if the command uses the system's trust store.
 */
export function trustedCaFindings(caFile: string | null, nowMs: number): Finding[] {
  if (caFile === null || !isBuiltInCaFile(caFile)) return [];
  const { X509Certificate } = process.getBuiltinModule("node:crypto");
  const isPem = caFile.includes("-----BEGIN");
  const fromMs = Date.parse(new X509Certificate(isPem ? caFile : readFileSync(caFile)).validFrom);
  if (fromMs <= nowMs) return [];
  const title = `The CA certificate in ${isPem ? "the client file" : caFile} is not valid until ${utcTimeText(fromMs)}.`;
  const advice =
    "Clients and members that hold this copy reject every member. A clock is wrong, or was when it was issued.";
  return [finding("certificate", title, { advice, clusterCommand: "certificates" })];
}
