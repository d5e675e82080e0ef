/**
 * The files of the built-in CA itself, which only the member's user can read:
 *
 *   <data-dir>/authority/authority.pem           the certificate of the issuing CA, then those of other trusted CAs
 *                        authority.key           the issuing CA's key, which every voter has
 *                        authority-next.key      the key of a new CA that does not issue yet
 *                        authority-chain.pem     the chain from the issuing CA to the earlier ones
 *                        authority-former.pem    the certificates of dropped CAs, by which old join tokens are recognized
 *
 * Until the first CA rotation there are only the first two, and authority.pem has one certificate. Nothing is cached,
 * because another process may rewrite the files at any time.
 *
 * Invariant: after a crash at any write, the key that {@link CaFiles.keyPem} returns belongs to the first certificate in
 * authority.pem.
 */
import { createPrivateKey, createPublicKey, X509Certificate } from "node:crypto";
import { existsSync, readFileSync, rmSync } from "node:fs";
import { certificatesIn, pemText } from "@quorate/certificates";
import { fingerprintOf } from "@quorate/lifecycle/join/join-token";
import type { CaTrust } from "@quorate/lifecycle/pki/ca-trust";
import { writePrivateFile } from "../system/private-file.ts";
import { keyFingerprintOf } from "./ca-certificates.ts";

const TRUSTED = "authority.pem";
const KEY = "authority.key";
const NEXT_KEY = "authority-next.key";
const CHAIN = "authority-chain.pem";
const FORMER = "authority-former.pem";

/** The names of all files of the CA, in the order in which a copy must write them. */
export const CA_FILES: readonly string[] = [FORMER, CHAIN, NEXT_KEY, TRUSTED, KEY];

export class CaFiles {
  readonly directory: string;

  /** The directory must exist, and be accessible only to its owner. */
  constructor(directory: string) {
    this.directory = directory;
  }

  get exists(): boolean {
    return this.has(TRUSTED);
  }

  /** True if this member has the CA key, and so can sign certificates. */
  get hasKey(): boolean {
    return this.has(KEY);
  }

  /** The certificate of the issuing CA. */
  get certificatePem(): string {
    const text = this.read(TRUSTED);
    const second = text.indexOf("-----BEGIN", text.indexOf("-----END"));
    return second === -1 ? text : text.slice(0, second);
  }

  /** The issuing CA's private key, which only voters may receive. */
  get keyPem(): string {
    return (this.has(NEXT_KEY) ? this.keyPemOf(this.fingerprint.toString("hex")) : null) ?? this.read(KEY);
  }

  /** The fingerprint of the issuing CA's public key, as embedded in join tokens (join-token.ts). */
  get fingerprint(): Buffer {
    return fingerprintOf(new X509Certificate(this.certificatePem).publicKey);
  }

  /** The fingerprints of the CAs that are trusted for clients, in hexadecimal. The first is the issuing CA's. */
  get trustedFingerprints(): string[] {
    return this.#certificatesIn(TRUSTED).map(keyFingerprintOf);
  }

  /** The certificates of all CAs that this cluster has or had, as far as this machine knows. The first one issues. */
  get certificates(): X509Certificate[] {
    return [...this.#certificatesIn(TRUSTED), ...this.#certificatesIn(FORMER)];
  }

  /** The fingerprints of {@link certificates}. */
  get allFingerprints(): Buffer[] {
    return this.certificates.map(({ publicKey }) => fingerprintOf(publicKey));
  }

  /** Returns the hexadecimal fingerprint of the one of {@link certificates} that signed `certificate`, or null. */
  signerOf(certificate: X509Certificate): string | null {
    const signer = this.certificates.find(({ publicKey }) => certificate.verify(publicKey));
    return signer === undefined ? null : keyFingerprintOf(signer);
  }

  /** Returns the private key of the CA with this hexadecimal fingerprint, or null if this machine lacks it. */
  keyPemOf(fingerprint: string): string | null {
    const keys = [NEXT_KEY, KEY].flatMap((name) => this.#readIfPresent(name) ?? []);
    return keys.find((pem) => isKeyOf(fingerprint, pem)) ?? null;
  }

  /** Stores the key of a new CA until {@link install} makes that CA the issuer. Throws if it is another key. */
  saveNextKey(fingerprint: string, keyPem: string): void {
    if (!isKeyOf(fingerprint, keyPem)) throw new Error("the key that another member sent is not the CA key");
    this.#promoteNextKey();
    this.write(NEXT_KEY, keyPem);
  }

  /**
   * Makes the files match `trust`, and deletes every CA key but the issuer's and the next CA's. Returns true if the
   * certificates have changed. After a crash, calling it again completes the change.
   */
  install({ issuer, next, trusted, former, chain }: CaTrust): boolean {
    const isIssuersKey = (name: string): boolean => isKeyOf(issuer.fingerprint, this.#readIfPresent(name));
    if (this.hasKey && !isIssuersKey(KEY) && !isIssuersKey(NEXT_KEY)) this.remove(KEY);
    // The issuer's stored certificate is kept, because each voter reissues one of an earlier release on its own.
    const first = this.fingerprint.toString("hex") === issuer.fingerprint ? this.certificatePem : issuer.certificate;
    const changes = [
      this.#update(FORMER, former.map(({ certificate }) => certificate).join("")),
      this.#update(CHAIN, chain.join("")),
      this.#update(TRUSTED, first + trusted.map(({ certificate }) => certificate).join("")),
    ];
    this.#promoteNextKey();
    if (this.has(NEXT_KEY) && !isKeyOf(next?.fingerprint ?? "", this.read(NEXT_KEY))) this.remove(NEXT_KEY);
    return changes.includes(true);
  }

  /** Replaces the old key with the next one, if that belongs to the issuing CA. */
  #promoteNextKey(): void {
    const next = this.#readIfPresent(NEXT_KEY);
    if (next === null || !isKeyOf(this.fingerprint.toString("hex"), next)) return;
    this.write(KEY, next);
    this.remove(NEXT_KEY);
  }

  /** Deletes the CA keys, because a removed member must not sign certificates for the cluster. */
  deleteKey(): void {
    for (const name of [NEXT_KEY, KEY]) this.remove(name);
  }

  /**
   * The certificates that follow a member's or observer's own after a rotation, as PEM: the cross-certificates from the
   * issuing CA backwards, and then the oldest CA's certificate. Null before the first rotation.
   */
  protected get crossChainPem(): string | null {
    const chain = this.#certificatesIn(CHAIN);
    // The chain is written before authority.pem, so it may begin with a CA that does not issue yet.
    const from = chain.findIndex(({ publicKey }) => fingerprintOf(publicKey).equals(this.fingerprint));
    return from === -1 || from === chain.length - 1 ? null : chain.slice(from).join("");
  }

  /** Makes the CA of `certificatePem` the issuing one, and keeps trusting the others. */
  protected setIssuer(certificatePem: string): void {
    const { publicKey } = new X509Certificate(certificatePem);
    const others = this.#certificatesIn(TRUSTED).filter((each) => !each.publicKey.equals(publicKey));
    this.#update(TRUSTED, certificatePem + others.join(""));
  }

  /** Deletes what earlier rotations have left, before the files of another CA are stored. */
  protected forgetRotations(): void {
    for (const name of [NEXT_KEY, CHAIN, FORMER]) this.remove(name);
  }

  /** Writes a file unless it has this text. Empty text is not written. Returns true if the file was written. */
  #update(name: string, text: string): boolean {
    if (text === "" || this.#readIfPresent(name) === text) return false;
    this.write(name, text);
    return true;
  }

  /** Throws if authority.pem is missing or corrupt. The other files are derived, so a corrupt one counts as empty. */
  #certificatesIn(name: string): X509Certificate[] {
    try {
      return name === TRUSTED || this.has(name) ? certificatesIn(pemText(this.read(name))) : [];
    } catch (error) {
      if (name === TRUSTED) throw error;
      return [];
    }
  }

  #readIfPresent(name: string): string | null {
    try {
      return this.read(name);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "ENOENT") return null;
      throw error;
    }
  }

  protected path(name: string): string {
    return `${this.directory}/${name}`;
  }

  protected has(name: string): boolean {
    return existsSync(this.path(name));
  }

  protected read(name: string): string {
    return readFileSync(this.path(name), "latin1");
  }

  protected write(name: string, text: string): void {
    writePrivateFile(this.path(name), text);
  }

  /** Also deletes the temporary file that a crash during a write may have left, which may hold a key. */
  protected remove(name: string): void {
    for (const path of [this.path(name), `${this.path(name)}.new`]) rmSync(path, { force: true });
  }
}

/** False also for a missing or corrupt key. */
function isKeyOf(fingerprint: string, keyPem: string | null): boolean {
  try {
    return keyPem !== null && fingerprintOf(createPublicKey(createPrivateKey(keyPem))).toString("hex") === fingerprint;
  } catch {
    return false;
  }
}
