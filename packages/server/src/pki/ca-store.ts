/** The real files and keys behind CA rotation (lifecycle/src/pki/rotation-controller.ts). */
import { createPrivateKey, X509Certificate } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import type { CaStore } from "@quorate/lifecycle/pki/ca-installer";
import type { KeysFile } from "@quorate/lifecycle/pki/member-keys";
import type { CaSigner } from "@quorate/lifecycle/pki/rotation-controller";
import type { Clock } from "@quorate/platform";
import { writePrivateFile } from "../system/private-file.ts";
import type { BuiltInCa } from "./built-in-ca.ts";
import { crossSigned, nameIn, newCa, signText } from "./ca-certificates.ts";

/** `installed` is called after the CA files were written, to reissue the machine's certificate and reload the ports. */
export function caStoreOf(ca: BuiltInCa, installed: () => void): CaStore {
  return {
    issuer: () => ca.fingerprint.toString("hex"),
    ownSigner: () => (ca.hasMemberCertificate ? ca.signerOf(ca.ownCertificate!) : null),
    keyOf: (fingerprint) => ca.keyPemOf(fingerprint),
    saveKey: (fingerprint, keyPem) => ca.saveNextKey(fingerprint, keyPem),
    install: (trust) => {
      ca.install(trust);
      installed();
    },
  };
}

export function caSignerOf(clock: Clock): CaSigner {
  return {
    create: () => {
      const { keyPem, ...ca } = newCa(clock);
      return { ...ca, key: keyPem };
    },
    sign: signText,
    crossSign: (ca, { certificate }, keyPem) =>
      crossSigned(ca, { name: nameIn(new X509Certificate(certificate)), key: createPrivateKey(keyPem) }, clock),
  };
}

/** Returns the file `member-keys` in an `authority` directory, which has a line "ID FINGERPRINT" for each member. */
export function keysFileIn(directory: string): KeysFile {
  const path = `${directory}/member-keys`;
  return {
    read: () => (existsSync(path) ? readFileSync(path, "utf8") : null),
    write: (text) => writePrivateFile(path, text),
  };
}
