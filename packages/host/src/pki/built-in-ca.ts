/**
 * The cluster's built-in CA, which issues certificates and join tokens, and this member's own certificate. Besides the
 * files of lifecycle/src/pki/ca-files.ts there are:
 *
 *   <data-dir>/authority/member.key      the key of member.pem
 *                        removed.pem     a copy of member.pem, if a removed member has deleted that certificate's key
 *                        has-run         marks that a member has run here, so a start without its data does not bootstrap a new cluster;
 *                                        has {@link BuiltInCa.usedIds}, one on each line
 *
 * A member certificate is valid for a year, and is renewed after half of that (lifecycle/src/pki/renewal.ts). It covers
 * the member's address for both server and client use, and has the common name {@link MEMBER_NAME}. The peer port
 * rejects other names, even in client certificates from the same CA. The exception is an observer's certificate, which
 * is stored in the same file and has the name {@link OBSERVER_NAME}: it may call the peer port, but cannot fetch the CA
 * key (observer-certificate.ts).
 */

import {
  createHmac,
  createPrivateKey,
  createPublicKey,
  type KeyObject,
  randomBytes,
  X509Certificate,
} from "node:crypto";
import { lchownSync, statSync } from "node:fs";
import { isIP } from "node:net";
import { dirname } from "node:path";
import { encodeJoinToken, FOR_OBSERVERS, peerOf } from "@quorate/lifecycle/join/join-token";
import { CaFiles } from "@quorate/lifecycle/pki/ca-files";
import type { AuthorityDisk } from "@quorate/lifecycle/pki/registry-file";
import {
  isOfEarlierRelease,
  NEVER_MS,
  nextExpiryMs,
  planRenewal,
  type RenewalReason,
  renewalReason,
  type Validity,
} from "@quorate/lifecycle/pki/renewal";
import { clientIssuedAfter } from "@quorate/lifecycle/pki/verdict";
import { type Clock, type Log, nullOnError } from "@quorate/platform";
import { MEMBER_NAME, OBSERVER_NAME } from "../config/address-flag.ts";
import { NodeDisk } from "../system/disk.ts";
import { textIfPresent } from "../system/file-lookup.ts";
import { writePrivateFileInBackground } from "../system/private-file.ts";
import { type Issuer, issue, KeyUsage, Purpose } from "../tls/certificate-issuer.ts";
import { commonNameOf } from "../tls/certificate-verification.ts";
import { CA_CRYPTO, issuerOf, newKeys, ORGANIZATION, OWN_CA_NAME, pemOf, selfSigned } from "./ca-certificates.ts";
import { issuedOf, spoolIssued } from "./certificate-facts.ts";

const SECRET_PURPOSE = "quorate invitations";

const MACHINE_DISK: AuthorityDisk = {
  disk: new NodeDisk(),
  writeInBackground: writePrivateFileInBackground,
  matchOwner: (path) => {
    const { uid, gid } = statSync(dirname(path));
    if (process.getuid?.() === 0) lchownSync(path, uid, gid);
  },
  newId: () => randomBytes(8).toString("hex"),
};

export class BuiltInCa extends CaFiles {
  /** `log` gets the warnings about unreadable spool files. Default: none. */
  constructor(directory: string, log?: Log) {
    super(directory, MACHINE_DISK, CA_CRYPTO, log);
  }

  /** The fingerprint of the issuing CA's public key, as embedded in join tokens (join-token.ts). */
  get fingerprint(): Buffer {
    return Buffer.from(this.issuer(), "hex");
  }

  /** The certificates of {@link cas}. */
  get certificates(): X509Certificate[] {
    return this.cas.map(({ certificate }) => new X509Certificate(certificate));
  }

  /** This machine's certificate; null if it has none yet. */
  get ownCertificate(): X509Certificate | null {
    return this.hasMemberCertificate ? new X509Certificate(this.read("member.pem")) : null;
  }

  /**
   * True from {@link deleteAllKeys} until this machine has another certificate. A member.key that exists meanwhile was
   * generated for an attempt to rejoin, and has no certificate.
   */
  get hasDeletedKeys(): boolean {
    return this.has("removed.pem") && this.hasMemberCertificate && this.read("removed.pem") === this.read("member.pem");
  }

  /**
   * Deletes the CA keys and this member's own key, so that the disk of a removed member gives no access to the cluster.
   * The certificate stays, because commands recognize the data directory by it.
   */
  deleteAllKeys(): void {
    this.deleteKey();
    // The marker comes first, so that a start after a crash can tell why the key is missing.
    if (this.hasMemberCertificate) this.write("removed.pem", this.read("member.pem"));
    this.remove("member.key");
    this.io.disk.syncDirectory(this.directory);
  }

  /** Until {@link accept} has stored a certificate for the new key, the files are those of a removed member that rejoins. */
  replaceKey(key: KeyObject): void {
    this.deleteAllKeys();
    this.write("member.key", pemOf(key));
  }

  /** Completes a {@link deleteAllKeys} that a crash has interrupted. Keeps a key that was generated for a rejoin. */
  finishKeyDeletion(): void {
    if (this.hasDeletedKeys && this.has("member.key") && this.ownCertificate!.checkPrivateKey(this.memberKey()))
      this.deleteAllKeys();
  }

  /** The HMAC key that authenticates join tokens. It is derived from the CA key, so all voters share it. */
  get joinTokenSecret(): Buffer {
    const key = createPrivateKey(this.keyPem).export({ type: "pkcs8", format: "der" });
    return createHmac("sha256", key).update(SECRET_PURPOSE).digest();
  }

  /**
   * Creates a join token for one new member. `peerUrls` are those of healthy voters. See join-token.ts for `replaces`.
   */
  invite(peerUrls: readonly string[], untilMs: number, replaces = 0n): string {
    const memberId = randomId();
    const joinToken = { memberId, replaces, untilMs, authority: this.fingerprint, peers: peerUrls.map(peerOf) };
    return encodeJoinToken(joinToken, this.joinTokenSecret);
  }

  /** Creates a join token that admits any number of observers, but no member. */
  inviteObservers(peerUrls: readonly string[], untilMs: number): string {
    const seeds = { authority: this.fingerprint, peers: peerUrls.map(peerOf) };
    return encodeJoinToken({ memberId: FOR_OBSERVERS, replaces: 0n, untilMs, ...seeds }, this.joinTokenSecret);
  }

  get hasRun(): boolean {
    return this.has("has-run");
  }

  /**
   * The hexadecimal IDs of the members that have run here, and of the join tokens that they ran with. A token stays in its
   * unit file after a recovery has given the member a new ID, and only this list then shows that the token is used.
   */
  get usedIds(): string[] {
    return this.hasRun ? (this.read("has-run").match(/\w+/g) ?? []) : [];
  }

  /** Adds `ids`, at least one, to {@link usedIds}. */
  markAsRun(ids: readonly string[]): void {
    const known = this.usedIds;
    if (ids.some((id) => !known.includes(id))) this.write("has-run", [...new Set([...known, ...ids])].join("\n"));
  }

  /**
   * Returns the CA certificate to distribute, which is normally the stored one. A CA certificate that an earlier
   * release created is reissued with the same name and key. Join tokens and issued certificates are valid with both
   * versions. Requires the CA key, and writes nothing.
   */
  #currentCertificatePem(clock: Clock): string {
    const pem = this.certificatePem;
    const stored = new X509Certificate(pem);
    if (!isOfEarlierRelease(validityOf(stored))) return pem;
    const issuer = this.signer();
    if (!stored.checkPrivateKey(issuer.key)) throw new Error(`${this.path("authority.key")} is not the key of the CA`);
    return selfSigned(issuer, clock);
  }

  /**
   * Issues a member certificate for `host` and the additional `names`. Returns it as PEM, followed by the CA
   * certificate.
   */
  certify(publicKey: KeyObject, host: string, clock: Clock, names: readonly string[] = []): string {
    return this.#sign(publicKey, MEMBER_NAME, [host, ...names], nextExpiryMs(null, clock.wallMs()), clock);
  }

  /**
   * Like {@link certify}, but issues the certificate of an observer with these hosts. `previous` is the validity period
   * of the certificate being replaced, and `issuedAfter` are the revocations of its address.
   */
  certifyObserver(
    publicKey: KeyObject,
    hosts: readonly string[],
    clock: Clock,
    previous: Validity | null = null,
    issuedAfter: readonly string[] = [],
  ): string {
    const notAfterMs = nextExpiryMs(previous, clock.wallMs());
    return this.#sign(publicKey, OBSERVER_NAME, hosts, notAfterMs, clock, issuedAfter);
  }

  /**
   * Creates a client key and certificate, and returns them as PEM, followed by the CA certificate. With authentication
   * enabled, the client acts as the user `name`. Throws for the member and observer names, which would grant access to
   * the peer port, and if the certificate registry is lost or full. The certificate is recorded in the registry's spool,
   * and the revocations of `name` that this machine knows do not cover it.
   */
  identify(name: string, validMs: number, clock: Clock): string {
    if (name === MEMBER_NAME) throw new Error(`${MEMBER_NAME} is the name of all members`);
    if (name === OBSERVER_NAME) throw new Error(`${OBSERVER_NAME} is the name of all observers`);
    const { publicKey, privateKey } = newKeys();
    const registry = this.registry.read();
    const issuedAfter = clientIssuedAfter(registry, name, this.issuer());
    const pem = this.#sign(publicKey, name, [], Math.min(clock.wallMs() + validMs, NEVER_MS), clock, issuedAfter);
    spoolIssued(this, registry, issuedOf(new X509Certificate(pem), this.issuer(), clock.wallMs()));
    return pemOf(privateKey) + pem;
  }

  /** Signs a certificate. A member's or observer's is also valid for the local host, and a client's for no host. */
  #sign(
    publicKey: KeyObject,
    commonName: string,
    hosts: readonly string[],
    notAfterMs: number,
    clock: Clock,
    issuedAfter: readonly string[] = [],
  ): string {
    const isClient = commonName !== MEMBER_NAME && commonName !== OBSERVER_NAME;
    const contents = {
      subject: { organization: ORGANIZATION, commonName },
      publicKey,
      issuedAtMs: clock.wallMs(),
      notAfterMs,
      isCa: false,
      keyUsage: KeyUsage.DigitalSignature,
      purposes: isClient ? [Purpose.Client] : [Purpose.Server, Purpose.Client],
      hosts: isClient ? [] : [...new Set([...hosts, "127.0.0.1", "::1", "localhost"])],
      issuedAfter,
    };
    // A client gets no cross-certificate, so that it trusts no earlier CA.
    const chain = (isClient ? null : this.crossChainPem) ?? this.#currentCertificatePem(clock);
    const issued = issue(contents, this.signer());
    if (!new X509Certificate(issued).verify(new X509Certificate(chain).publicKey))
      throw new Error(`${this.path("authority.key")} is not the key of the CA; if the CA is being rotated, try again`);
    return issued + chain;
  }

  /** Returns the name and key of the issuing CA. */
  signer(): Issuer {
    return issuerOf(this.certificatePem, this.keyPem);
  }

  /**
   * Reissues this member's certificate if there is a {@link renewalReason}, if its key was deleted, or if `isDue`
   * forces it. A CA certificate from an earlier release is reissued first. Does nothing without the CA key.
   */
  renew(
    host: string,
    clock: Clock,
    isDue = false,
    names: readonly string[] = [],
  ): "renewed" | "still valid" | "no key" {
    const hosts = [host, ...names];
    const ca = this.hasKey ? validityOf(new X509Certificate(this.certificatePem)) : null;
    const isRequested = isDue || this.hasDeletedKeys;
    const plan = planRenewal({ ca, isRequested, reason: () => this.renewalReason(hosts, clock) });
    if (plan === "none") return "still valid";
    if (plan === "noKey") return "no key";
    if (plan === "caAndLeaf") this.setIssuer(this.#currentCertificatePem(clock));
    const notAfterMs = nextExpiryMs(this.#ownValidity(), clock.wallMs());
    const publicKey = createPublicKey(this.memberKey());
    this.write("member.pem", this.#sign(publicKey, MEMBER_NAME, hosts, notAfterMs, clock));
    return "renewed";
  }

  /**
   * Returns the validity period of this machine's certificate, or null if the certificate is missing or corrupt. A
   * requested renewal replaces a corrupt certificate.
   */
  #ownValidity(): Validity | null {
    return nullOnError(() => validityOf(new X509Certificate(this.read("member.pem"))));
  }

  /** Returns why this machine needs a new certificate for `hosts`, or null if it does not. */
  renewalReason(hosts: readonly string[], clock: Clock): RenewalReason | null {
    const own = this.ownCertificate;
    if (own === null) return renewalReason(null, clock.wallMs());
    const namesAllHosts = hosts.every((each) => isValidForHost(own, each));
    return renewalReason({ ...validityOf(own), namesAllHosts, isOfOldCa: this.#isOfOldCa(own) }, clock.wallMs());
  }

  /** True if an earlier CA has signed `own`, or if a voter does not present the current cross-certificates with it. */
  #isOfOldCa(own: X509Certificate): boolean {
    const chain = this.crossChainPem;
    if (chain === null) return false;
    return (
      !own.verify(new X509Certificate(chain).publicKey) || (this.hasKey && !this.read("member.pem").endsWith(chain))
    );
  }

  /**
   * True if the certificate is for this member's key. False if the key is missing or corrupt; writes nothing. Throws the
   * system's error if the key cannot be read.
   */
  certifiesOwnKey(certificate: X509Certificate): boolean {
    const key = textIfPresent(this.path("member.key"));
    return key !== null && nullOnError(() => certificate.checkPrivateKey(createPrivateKey(key))) === true;
  }

  /** Returns this member's private key, which is generated on first use and never leaves the machine. */
  memberKey(): KeyObject {
    if (!this.has("member.key")) this.write("member.key", pemOf(newKeys().privateKey));
    return createPrivateKey(this.read("member.key"));
  }
}

/** True for the certificate or a cross-certificate of a built-in CA. */
export function isBuiltInCa({ subject }: X509Certificate): boolean {
  return OWN_CA_NAME.test(subject);
}

/** True if the certificate names a built-in CA as its issuer. The signature is not verified. */
export function isIssuedByBuiltInCa({ issuer }: X509Certificate): boolean {
  return OWN_CA_NAME.test(issuer);
}

/** True if the certificate is valid for `host`, which is an IP address or a DNS name. */
export function isValidForHost(certificate: X509Certificate, host: string): boolean {
  return (isIP(host) === 0 ? certificate.checkHost(host) : certificate.checkIP(host)) !== undefined;
}

/** True if the certificate has the common name of observers. The signature is not verified. */
export function isObserverCertificate(certificate: X509Certificate): boolean {
  return commonNameOf(certificate.raw) === OBSERVER_NAME;
}

export function validityOf({ validFrom, validTo }: X509Certificate): Validity {
  return { notBeforeMs: Date.parse(validFrom), notAfterMs: Date.parse(validTo) };
}

/** Returns a random, nonzero member or cluster ID. */
export function randomId(): bigint {
  return randomBytes(8).readBigUInt64BE(0) | 1n;
}
