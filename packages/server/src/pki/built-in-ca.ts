/**
 * The cluster's own authority, and this member's certificate by it, in files that only the member's user can read:
 *
 *   <data-dir>/authority/authority.pem   the authority's certificate, which does not end
 *                       authority.key    its key; voters have it, so that each can renew certificates and invite members
 *                       member.pem       this member's certificate, followed by the authority's
 *                       member.key
 *                       invitation       of a member that has no vote yet
 *                       has-run          a member has run here, so a start without its data begins no cluster
 *
 * A member's certificate is good for a year, and is renewed when half of that has passed (lifecycle/src/pki/renewal.ts). It is for the member's address, for
 * connections in both directions, and names {@link MEMBER_NAME}: the peer port lets in nobody else, also not clients with
 * certificates by the same authority. An observer's lies in the same file and names {@link OBSERVER_NAME}, with which it may call the
 * peer port, and never gets the key (observer-certificate.ts).
 */

import {
  createHmac,
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
  randomBytes,
  X509Certificate,
} from "node:crypto";
import { existsSync, readFileSync, rmSync } from "node:fs";
import { isIP } from "node:net";
import { encodeJoinToken, FOR_OBSERVERS, fingerprintOf, peerOf } from "@quorate/lifecycle/join/join-token";
import {
  isOfEarlierRelease,
  NEVER_MS,
  nextExpiryMs,
  planRenewal,
  type RenewalReason,
  renewalReason,
  type Validity,
} from "@quorate/lifecycle/pki/renewal";
import type { Clock } from "@quorate/platform";
import { MEMBER_NAME, OBSERVER_NAME } from "../config/address-flag.ts";
import { writePrivateFile } from "../system/private-file.ts";
import { issue, KeyUsage, type Name, Purpose } from "../tls/certificate-issuer.ts";
import { commonNameOf } from "../tls/certificate-verification.ts";

const ORGANIZATION = "quorate";
const OWN_CA_NAME = /^O=quorate\nCN=quorate [0-9a-f]{8}$/;
const SECRET_PURPOSE = "quorate invitations";

/** The files of a directory. Whoever holds an object reads them anew each time: another part may have written them. */
export class BuiltInCa {
  readonly directory: string;

  /** The directory must exist, for its owner alone. */
  constructor(directory: string) {
    this.directory = directory;
  }

  get exists(): boolean {
    return existsSync(this.#path("authority.pem"));
  }

  /** This member may sign. */
  get hasKey(): boolean {
    return existsSync(this.#path("authority.key"));
  }

  get hasMemberCertificate(): boolean {
    return existsSync(this.#path("member.pem"));
  }

  /** This machine's certificate; null if it has none yet. */
  get ownCertificate(): X509Certificate | null {
    return this.hasMemberCertificate ? new X509Certificate(this.#read("member.pem")) : null;
  }

  get certificatePem(): string {
    return this.#read("authority.pem");
  }

  /** The authority's private key, which only voters may get. */
  get keyPem(): string {
    return this.#read("authority.key");
  }

  /** See join-token.ts. */
  get fingerprint(): Buffer {
    return fingerprintOf(new X509Certificate(this.certificatePem).publicKey);
  }

  /** The key for the proofs of invitations. All voters have the same. */
  get joinTokenSecret(): Buffer {
    const key = createPrivateKey(this.keyPem).export({ type: "pkcs8", format: "der" });
    return createHmac("sha256", key).update(SECRET_PURPOSE).digest();
  }

  /** The code of the member that this one is to become; null once it votes. */
  get invitation(): string | null {
    return existsSync(this.#path("invitation")) ? this.#read("invitation") : null;
  }

  /** The code for one new member. `peerUrls`: of voters that are well. `replaces`: see join-token.ts. */
  invite(peerUrls: readonly string[], untilMs: number, replaces = 0n): string {
    const memberId = randomId();
    const joinToken = { memberId, replaces, untilMs, authority: this.fingerprint, peers: peerUrls.map(peerOf) };
    return encodeJoinToken(joinToken, this.joinTokenSecret);
  }

  /** The code for any number of observers, and for no member. */
  inviteObservers(peerUrls: readonly string[], untilMs: number): string {
    const seeds = { authority: this.fingerprint, peers: peerUrls.map(peerOf) };
    return encodeJoinToken({ memberId: FOR_OBSERVERS, replaces: 0n, untilMs, ...seeds }, this.joinTokenSecret);
  }

  /** This machine is to join by `invitation`, with the certificate that it has. */
  saveJoinToken(joinToken: string): void {
    this.#write("invitation", joinToken);
  }

  /** A member that was removed may not sign for the cluster. */
  deleteKey(): void {
    rmSync(this.#path("authority.key"), { force: true });
  }

  get hasRun(): boolean {
    return existsSync(this.#path("has-run"));
  }

  markAsRun(): void {
    if (!this.hasRun) this.#write("has-run", "");
  }

  /** Begins a new authority, in place of any whose key is not here. */
  create(clock: Clock): void {
    const { publicKey, privateKey } = newKeys();
    const name: Name = {
      organization: ORGANIZATION,
      commonName: `${ORGANIZATION} ${fingerprintOf(publicKey).toString("hex", 0, 4)}`,
    };
    this.#become(caCertificate(name, privateKey, clock), pemOf(privateKey));
  }

  /** Becomes the same authority as `other`, which has its key. */
  adopt(other: BuiltInCa): void {
    this.#become(other.certificatePem, other.keyPem);
  }

  /** The key comes last: where it is, the rest belongs to it. */
  #become(certificatePem: string, keyPem: string): void {
    const isAnother = !this.exists || !this.#isSameAs(certificatePem);
    for (const name of isAnother ? ["invitation", "member.pem"] : []) rmSync(this.#path(name), { force: true });
    this.#write("authority.pem", certificatePem);
    this.#write("authority.key", keyPem);
  }

  /** Voters reissue the CA certificate each for itself, so the key tells whether two are the same CA. A corrupt file is no CA. */
  #isSameAs(certificatePem: string): boolean {
    const { publicKey } = new X509Certificate(certificatePem);
    try {
      return new X509Certificate(this.certificatePem).publicKey.equals(publicKey);
    } catch {
      return false;
    }
  }

  /**
   * The CA certificate to hand out: the stored one, or in place of an earlier release's a new one with the same name and key. Join tokens,
   * and certificates that either of the two has signed, are valid with both. Needs the CA key, and writes nothing.
   */
  #currentCertificatePem(clock: Clock): string {
    const pem = this.certificatePem;
    const stored = new X509Certificate(pem);
    if (!isOfEarlierRelease(validityOf(stored))) return pem;
    const key = createPrivateKey(this.keyPem);
    if (!stored.checkPrivateKey(key)) throw new Error(`${this.#path("authority.key")} is not the key of the CA`);
    return caCertificate(nameIn(stored), key, clock);
  }

  /** A certificate of a member at `host`, which is good for `names` too, followed by the authority's. */
  certify(publicKey: KeyObject, host: string, clock: Clock, names: readonly string[] = []): string {
    return this.#sign(
      publicKey,
      MEMBER_NAME,
      withLocalHosts([host, ...names]),
      nextExpiryMs(null, clock.wallMs()),
      clock,
    );
  }

  /** The same for an observer at these hosts. `previous`: the validity of the certificate that the new one replaces. */
  certifyObserver(
    publicKey: KeyObject,
    hosts: readonly string[],
    clock: Clock,
    previous: Validity | null = null,
  ): string {
    return this.#sign(publicKey, OBSERVER_NAME, withLocalHosts(hosts), nextExpiryMs(previous, clock.wallMs()), clock);
  }

  /**
   * A key for a client, followed by its certificate and the authority's. While authentication is on, the client is the user `name`. A
   * member's name is refused by an Error, because it would open the peer port.
   */
  identify(name: string, validMs: number, clock: Clock): string {
    if (name === MEMBER_NAME) throw new Error(`${MEMBER_NAME} is the name of all members`);
    if (name === OBSERVER_NAME) throw new Error(`${OBSERVER_NAME} is the name of all observers`);
    const { publicKey, privateKey } = newKeys();
    return pemOf(privateKey) + this.#sign(publicKey, name, [], Math.min(clock.wallMs() + validMs, NEVER_MS), clock);
  }

  /** Without `hosts` it is for clients alone. */
  #sign(publicKey: KeyObject, commonName: string, hosts: readonly string[], notAfterMs: number, clock: Clock): string {
    const contents = {
      subject: { organization: ORGANIZATION, commonName },
      publicKey,
      issuedAtMs: clock.wallMs(),
      notAfterMs,
      isCa: false,
      keyUsage: KeyUsage.DigitalSignature,
      purposes: hosts.length === 0 ? [Purpose.Client] : [Purpose.Server, Purpose.Client],
      hosts,
    };
    const name = nameIn(new X509Certificate(this.certificatePem));
    return issue(contents, { name, key: createPrivateKey(this.keyPem) }) + this.#currentCertificatePem(clock);
  }

  /**
   * Issues this member's certificate if there is a {@link renewalReason}, or it `isDue` anyway. A CA certificate of an earlier release is
   * reissued before it. Does nothing without the CA key.
   */
  renew(
    host: string,
    clock: Clock,
    isDue = false,
    names: readonly string[] = [],
  ): "renewed" | "still valid" | "no key" {
    const hosts = [host, ...names];
    const ca = this.hasKey ? validityOf(new X509Certificate(this.certificatePem)) : null;
    const plan = planRenewal({ ca, isRequested: isDue, reason: () => this.renewalReason(hosts, clock) });
    if (plan === "none") return "still valid";
    if (plan === "noKey") return "no key";
    if (plan === "caAndLeaf") this.#write("authority.pem", this.#currentCertificatePem(clock));
    const notAfterMs = nextExpiryMs(this.#ownValidity(), clock.wallMs());
    const publicKey = createPublicKey(this.memberKey());
    this.#write("member.pem", this.#sign(publicKey, MEMBER_NAME, withLocalHosts(hosts), notAfterMs, clock));
    return "renewed";
  }

  /** Null if this machine has no certificate, or a corrupt one, which a requested renewal replaces. */
  #ownValidity(): Validity | null {
    try {
      return validityOf(new X509Certificate(this.#read("member.pem")));
    } catch {
      return null;
    }
  }

  /** Why this machine needs a new certificate for `hosts`; null if it needs none. */
  renewalReason(hosts: readonly string[], clock: Clock): RenewalReason | null {
    const own = this.ownCertificate;
    const current = own && { ...validityOf(own), namesAllHosts: hosts.every((each) => isValidForHost(own, each)) };
    return renewalReason(current, clock.wallMs());
  }

  /** This member's own key, which is made when it is first asked for, and never leaves the machine. */
  memberKey(): KeyObject {
    if (!existsSync(this.#path("member.key"))) this.#write("member.key", pemOf(newKeys().privateKey));
    return createPrivateKey(this.#read("member.key"));
  }

  /**
   * Keeps what another member has signed. `certificatePem`: this member's, followed by the authority's. The invitation comes last: where
   * it is, the rest belongs to it. An observer keeps none.
   */
  accept(certificatePem: string, caPem: string, joinToken: string | null): void {
    for (const name of ["invitation", "authority.key"]) rmSync(this.#path(name), { force: true });
    this.#write("authority.pem", caPem);
    this.#write("member.pem", certificatePem);
    if (joinToken !== null) this.saveJoinToken(joinToken);
  }

  /** This member votes now, and may sign. Throws an Error if the key is not the authority's. */
  becomeVoter(keyPem: string): void {
    if (!new X509Certificate(this.certificatePem).checkPrivateKey(createPrivateKey(keyPem))) {
      throw new Error("the key that another member sent is not the CA key");
    }
    this.#write("authority.key", keyPem);
    rmSync(this.#path("invitation"), { force: true });
  }

  #path(name: string): string {
    return `${this.directory}/${name}`;
  }

  #read(name: string): string {
    return readFileSync(this.#path(name), "latin1");
  }

  #write(name: string, text: string): void {
    writePrivateFile(this.#path(name), text);
  }
}

/** Whether `pem` begins with the certificate of an authority that a member has made. */
export function isBuiltInCa(pem: string): boolean {
  return OWN_CA_NAME.test(new X509Certificate(pem).subject);
}

/** Whether a certificate names such a CA as its issuer. The signature is not checked. */
export function isIssuedByBuiltInCa({ issuer }: X509Certificate): boolean {
  return OWN_CA_NAME.test(issuer);
}

/** `host`: an IP address or a DNS name. */
export function isValidForHost(certificate: X509Certificate, host: string): boolean {
  return (isIP(host) === 0 ? certificate.checkHost(host) : certificate.checkIP(host)) !== undefined;
}

/** The certificate is taken as it is: whether the authority has signed it is not looked at. */
export function isObserverCertificate(certificate: X509Certificate): boolean {
  return commonNameOf(certificate.raw) === OBSERVER_NAME;
}

export function validityOf({ validFrom, validTo }: X509Certificate): Validity {
  return { notBeforeMs: Date.parse(validFrom), notAfterMs: Date.parse(validTo) };
}

/** A self-signed CA certificate that does not expire, as PEM. `key` is the private one. */
function caCertificate(name: Name, key: KeyObject, clock: Clock): string {
  const contents = {
    subject: name,
    publicKey: createPublicKey(key),
    issuedAtMs: clock.wallMs(),
    notAfterMs: NEVER_MS,
    isCa: true,
    keyUsage: KeyUsage.CertSign | KeyUsage.CrlSign,
    purposes: [],
    hosts: [],
  };
  return issue(contents, { name, key });
}

function withLocalHosts(hosts: readonly string[]): string[] {
  return [...new Set([...hosts, "127.0.0.1", "::1", "localhost"])];
}

/** An id for a member or a cluster. Never 0. */
export function randomId(): bigint {
  return randomBytes(8).readBigUInt64BE(0) | 1n;
}

function newKeys(): { readonly publicKey: KeyObject; readonly privateKey: KeyObject } {
  return generateKeyPairSync("ec", { namedCurve: "P-256" });
}

function pemOf(key: KeyObject): string {
  return key.export({ type: "pkcs8", format: "pem" }) as string;
}

/** The name of an authority of ours, from its certificate: "O=quorate\nCN=quorate 1a2b3c4d". */
function nameIn({ subject }: X509Certificate): Name {
  const [, organization, commonName] = /^O=(.*)\nCN=(.*)$/.exec(subject)!;
  return { organization: organization!, commonName: commonName! };
}
