/** Gives the join service (lifecycle/src/join) its view of the certificate registry. */
import { X509Certificate } from "node:crypto";
import { addressBytes, addressText } from "@quorate/certificates";
import type { JoinRegistry } from "@quorate/lifecycle/join/join-service";
import { presentedToken, tokenIdOf } from "@quorate/lifecycle/join/join-token";
import { RegistryRefusal } from "@quorate/lifecycle/pki/revocation";
import { renewalVerdict } from "@quorate/lifecycle/pki/rotation";
import { observerIssuedAfter, type Presented } from "@quorate/lifecycle/pki/verdict";
import type { BuiltInCa } from "../pki/built-in-ca.ts";
import { presentedOf } from "../pki/certificate-facts.ts";
import type { RegistryController } from "../pki/registry-controller.ts";

export function joinRegistryOf(registry: RegistryController, ca: BuiltInCa): JoinRegistry {
  const presentedIn = (pem: string): Presented => {
    const certificate = new X509Certificate(pem);
    return presentedOf(certificate, ca.signerOf(certificate) ?? "");
  };
  return {
    unsyncedReason: () => registry.unsynced()?.why ?? null,
    checkToken: (token) => registry.verdict(presentedToken(token)),
    checkCertificate: (pem) => {
      const presented = presentedIn(pem);
      const { rotation } = registry.service.current;
      const reason = registry.verdict(presented) ?? renewalVerdict(rotation, presented, ca.fingerprint.toString("hex"));
      // Otherwise an observer that is not on record could drop the address by which its operator knows it.
      if (reason === null) registry.recordIssued(presented, { isDiscovered: true });
      return reason;
    },
    admitIssued: (pem, token) => {
      const presented = presentedIn(pem);
      const reason = registry.verdict(presented);
      // A request with a join token does not prove that its sender holds the key, so it must not alter that key's record.
      const isUnproven = token !== null && registry.service.current.find(presented.kind, presented.key) !== undefined;
      if (reason !== null || isUnproven) return reason;
      try {
        if (token !== null) registry.requireRoom(presented.kind);
      } catch (error) {
        // A member keeps asking, and this member logs why it has to wait.
        if (error instanceof RegistryRefusal && presented.kind === "observer") return error.message;
        throw error;
      }
      registry.recordIssued(presented, token === null ? {} : { token: tokenIdOf(token) });
      return null;
    },
    revocationIdsOf: (host, previous) => {
      // An IPv6 address has several spellings, and the verdict sees the canonical one.
      const bytes = addressBytes(host);
      const address = bytes === null ? host : addressText(bytes);
      return observerIssuedAfter(registry.service.current, address, previous === null ? null : presentedIn(previous));
    },
  };
}
