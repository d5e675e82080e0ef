/** Gives the join service (lifecycle/src/join) its view of the certificate registry. */
import { X509Certificate } from "node:crypto";
import { addressBytes, addressText } from "@quorate/certificates";
import type { BuiltInCa } from "@quorate/host/pki/built-in-ca";
import { presentedOf } from "@quorate/host/pki/certificate-facts";
import type { JoinRegistry } from "@quorate/lifecycle/join/join-service";
import { presentedToken, tokenIdOf } from "@quorate/lifecycle/join/join-token";
import { observerIssuedAfter, type Presented } from "@quorate/lifecycle/pki/verdict";
import type { RegistryController } from "../pki/registry-controller.ts";

export function joinRegistryOf(registry: RegistryController, ca: BuiltInCa): JoinRegistry {
  const presentedIn = (pem: string): Presented => presentedOf(new X509Certificate(pem), ca.signerOf(pem) ?? "");
  return {
    unsyncedReason: () => registry.unsynced()?.why ?? null,
    checkToken: (token) => registry.verdict(presentedToken(token)),
    checkCertificate: (pem) => registry.checkRenewal(presentedIn(pem)),
    admitIssued: (pem, token) => registry.admitIssued(presentedIn(pem), token === null ? null : tokenIdOf(token)),
    revocationIdsOf: (host, previous) => {
      // An IPv6 address has several spellings, and the verdict sees the canonical one.
      const bytes = addressBytes(host);
      const address = bytes === null ? host : addressText(bytes);
      return observerIssuedAfter(registry.service.current, address, previous === null ? null : presentedIn(previous));
    },
  };
}
