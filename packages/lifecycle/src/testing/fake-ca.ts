/**
 * CAs without cryptography, for tests of CA rotation. A CA is named by its fingerprint, and its key, certificate and
 * signatures are text that contains it.
 */
import type { CaCrypto } from "../pki/ca-files.ts";
import type { CaStore } from "../pki/ca-installer.ts";
import type { CaTrust } from "../pki/ca-trust.ts";
import type { Ca } from "../pki/rotation.ts";
import type { RotationVerifier } from "../pki/rotation-admission.ts";
import type { CaSigner } from "../pki/rotation-controller.ts";

export function fakeCa(fingerprint: string): Ca & { readonly key: string } {
  return { fingerprint, certificate: `certificate of ${fingerprint}`, key: `key of ${fingerprint}` };
}

/** `newFingerprint` names each CA that is created. */
export function fakeSigner(newFingerprint: () => string): CaSigner {
  return {
    create: () => fakeCa(newFingerprint()),
    sign: (text, key) => `${text} signed with ${key}`,
    crossSign: (ca, _signer, key) => `${ca.fingerprint} signed with ${key}`,
  };
}

export const FAKE_VERIFIER: RotationVerifier = {
  isCa: ({ fingerprint, certificate }) => certificate === fakeCa(fingerprint).certificate,
  hasSigned: ({ fingerprint }, text, signature) => signature === `${text} signed with ${fakeCa(fingerprint).key}`,
  hasCrossSigned: (signer, ca, cross) => cross === `${ca.fingerprint} signed with ${fakeCa(signer.fingerprint).key}`,
};

/** The fingerprints that {@link fakeCrypto} can tell apart in a file of several certificates. */
const NAME = "(first|ca[0-9a-f]{6})";
const CERTIFICATE = new RegExp(`certificate of ${NAME}|${NAME} signed with key of ${NAME}`, "g");

/** The CAs must be named "first", or "ca" and six hexadecimal digits. A machine's certificate is JSON with a `signer`. */
export function fakeCrypto(signer: CaSigner): CaCrypto {
  return {
    ...FAKE_VERIFIER,
    ...signer,
    casIn: (text) => {
      const found = [...text.matchAll(CERTIFICATE)];
      if (found.length === 0) throw new Error("it is not a CA certificate");
      return found.map(([certificate, own, crossSigned]) => ({ fingerprint: (own ?? crossSigned)!, certificate }));
    },
    fingerprintOfKey: (key) => /^key of (\S+)$/.exec(key)![1]!,
    hasIssued: ({ fingerprint }, text) => JSON.parse(text).signer === fingerprint,
  };
}

/** The CA files of a voter, in memory. Like the real ones, they hold the issuer's key and at most one more. */
export class FakeCaStore implements CaStore {
  trust: CaTrust;
  /** The fingerprints of the CAs whose keys are stored. */
  keys: string[];
  #signer: string;

  constructor(ca: string) {
    this.trust = { issuer: fakeCa(ca), next: null, trusted: [], former: [], chain: [] };
    this.keys = [ca];
    this.#signer = ca;
  }

  get issuingCa(): Ca {
    const { fingerprint, certificate } = this.trust.issuer;
    return { fingerprint, certificate };
  }

  issuer(): string {
    return this.trust.issuer.fingerprint;
  }

  ownSigner(): string {
    return this.#signer;
  }

  keyOf(ca: string): string | null {
    return this.keys.includes(ca) ? fakeCa(ca).key : null;
  }

  saveKey(ca: string, key: string): void {
    if (key !== fakeCa(ca).key) throw new Error("the key that another member sent is not the CA key");
    this.keys = [...this.keys.filter((each) => each === this.issuer() && each !== ca), ca];
  }

  install(trust: CaTrust): void {
    this.trust = trust;
    this.keys = this.keys.filter((ca) => ca === trust.issuer.fingerprint || ca === trust.next?.fingerprint);
    if (this.keys.includes(this.issuer())) this.#signer = this.issuer();
  }
}
