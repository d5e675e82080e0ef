/**
 * A machine's `authority` directory, which only the member's user can read:
 *
 *   <data-dir>/authority/authority.pem           the certificate of the issuing CA, then those of other trusted CAs
 *                        authority.key           the issuing CA's key, which every voter has
 *                        authority-next.key      the key of a new CA that does not issue yet
 *                        authority-chain.pem     the chain from the issuing CA to the earlier ones
 *                        authority-former.pem    the certificates of dropped CAs, by which old join tokens are recognized
 *                        member.pem              this machine's certificate, then the CA certificate or that chain
 *                        member-keys             a line "ID FINGERPRINT" for each member (member-keys.ts)
 *                        invitation              the join token of a member that is not a voter yet
 *
 * Until the first CA rotation the CA has only the first two, and authority.pem has one certificate. Nothing is cached,
 * because another process may rewrite the files at any time. Keys and certificates are opaque text, and fingerprints
 * are hexadecimal. All methods throw system errors.
 *
 * After a crash at any write, the key that {@link CaFiles.keyPem} returns belongs to the first certificate in
 * authority.pem.
 */
import { type Clock, type Log, nullOnError, throwIfBroken, writeFileDurably } from "@quorate/platform";
import type { CaStore } from "./ca-installer.ts";
import type { CaTrust } from "./ca-trust.ts";
import type { KeysFile } from "./member-keys.ts";
import { Registry } from "./registry.ts";
import { decodeRegistry, encodeRegistry } from "./registry-codec.ts";
import { type AuthorityDisk, REGISTRY_FILE, RegistryFile, readFile } from "./registry-file.ts";
import { type Ca, latestCaOf, rotationsOf } from "./rotation.ts";
import type { RotationVerifier } from "./rotation-admission.ts";
import type { CaSigner } from "./rotation-controller.ts";

const TRUSTED = "authority.pem";
const KEY = "authority.key";
const NEXT_KEY = "authority-next.key";
const CHAIN = "authority-chain.pem";
const FORMER = "authority-former.pem";
/** The names of all files of the CA, in the order in which a copy must write them. */
const CA_FILES: readonly string[] = [FORMER, CHAIN, NEXT_KEY, TRUSTED, KEY];
const WRONG_KEY = "the key that another member sent is not the CA key";

/** The cryptography of the built-in CA, which the simulator replaces with plain text. */
export interface CaCrypto extends RotationVerifier, CaSigner {
  /** Parses the certificates and cross-certificates of CAs. Throws if there is none, or the text has another kind. */
  casIn(text: string): Ca[];
  /** Returns the fingerprint of the CA to which a private key belongs. Throws if the key is malformed. */
  fingerprintOfKey(key: string): string;
  /** True if `ca` has signed the first certificate in `text`. */
  hasIssued(ca: Ca, text: string): boolean;
}

/** What a machine or a backup knows about its cluster's CAs. */
export interface CaLineage {
  /** The fingerprints of the CAs in its files. The first one issues. Empty if that file is missing or corrupt. */
  readonly cas: readonly string[];
  readonly registry: Registry;
}

/** The state that all voters share, which encrypted backups carry. A member's own key and certificate are no part of it. */
export interface CaState extends CaLineage {
  /** The contents of the CA's files, by name. */
  readonly files: ReadonlyMap<string, string>;
  /** The fingerprints of the CAs whose keys are among the files. */
  readonly keys: readonly string[];
}

export class CaFiles implements CaStore {
  readonly directory: string;
  readonly registry: RegistryFile;
  readonly crypto: CaCrypto;
  readonly io: AuthorityDisk;
  readonly memberKeys: KeysFile = {
    read: () => this.#readIfPresent("member-keys"),
    write: (text) => this.write("member-keys", text),
  };

  /** Before the first write, the directory must exist, and be accessible only to its owner. */
  constructor(directory: string, io: AuthorityDisk, crypto: CaCrypto, log?: Log) {
    this.directory = directory;
    this.registry = new RegistryFile(directory, io, log);
    this.crypto = crypto;
    this.io = io;
  }

  get exists(): boolean {
    return this.has(TRUSTED);
  }

  /** True if this member has the CA key, and so can sign certificates. */
  get hasKey(): boolean {
    return this.has(KEY);
  }

  get hasMemberCertificate(): boolean {
    return this.has("member.pem");
  }

  /** The certificate of the issuing CA. The file's other certificates may be corrupt. */
  get certificatePem(): string {
    const text = this.read(TRUSTED);
    const second = text.indexOf("-----BEGIN", text.indexOf("-----END"));
    return second === -1 ? text : text.slice(0, second);
  }

  /** The issuing CA's private key, which only voters may receive. */
  get keyPem(): string {
    return (this.has(NEXT_KEY) ? this.keyOf(this.issuer()) : null) ?? this.read(KEY);
  }

  get issuingCa(): Ca {
    return this.crypto.casIn(this.certificatePem)[0]!;
  }

  issuer(): string {
    return this.issuingCa.fingerprint;
  }

  /** The fingerprints of the CAs that are trusted for clients. The first is the issuing CA's. */
  get trustedFingerprints(): string[] {
    return this.#casIn(TRUSTED).map(({ fingerprint }) => fingerprint);
  }

  /** All CAs that this cluster has or had, as far as this machine knows. The first one issues. */
  get cas(): Ca[] {
    return [...this.#casIn(TRUSTED), ...this.#casIn(FORMER)];
  }

  /** True if `fingerprint`, as join tokens embed it, is that of one of {@link cas}. */
  knows(fingerprint: Buffer): boolean {
    return this.cas.some((ca) => ca.fingerprint === fingerprint.toString("hex"));
  }

  /**
   * The certificates that follow a member's or observer's own after a rotation: the cross-certificates from the issuing
   * CA backwards, and then the oldest CA's certificate. Null before the first rotation.
   */
  get crossChainPem(): string | null {
    const chain = this.#casIn(CHAIN);
    // The chain is written before authority.pem, so it may begin with a CA that does not issue yet.
    const from = chain.findIndex(({ fingerprint }) => fingerprint === this.issuer());
    return from === -1 || from === chain.length - 1 ? null : textOf(chain.slice(from));
  }

  /** Returns the fingerprint of the one of {@link cas} that signed the first certificate in `text`, or null. */
  signerOf(text: string): string | null {
    return this.cas.find((ca) => this.crypto.hasIssued(ca, text))?.fingerprint ?? null;
  }

  ownSigner(): string | null {
    return this.hasMemberCertificate ? this.signerOf(this.read("member.pem")) : null;
  }

  keyOf(ca: string): string | null {
    return [NEXT_KEY, KEY].map((name) => this.#readIfPresent(name)).find((key) => this.#caOfKey(key) === ca) ?? null;
  }

  saveKey(ca: string, key: string): void {
    if (this.#caOfKey(key) !== ca) throw new Error(WRONG_KEY);
    this.#promoteNextKey();
    this.write(NEXT_KEY, key);
  }

  /** After a crash, calling it again completes the change. */
  install({ issuer, next, trusted, former, chain }: CaTrust): void {
    if (this.hasKey && this.keyOf(issuer.fingerprint) === null) this.remove(KEY);
    // The issuer's stored certificate is kept, because each voter reissues one of an earlier release on its own.
    const first = this.issuer() === issuer.fingerprint ? this.issuingCa : issuer;
    this.#update(FORMER, textOf(former));
    this.#update(CHAIN, chain.join(""));
    this.#update(TRUSTED, textOf([first, ...trusted]));
    this.#promoteNextKey();
    if (this.has(NEXT_KEY) && this.#caOfKey(this.read(NEXT_KEY)) !== next?.fingerprint) this.remove(NEXT_KEY);
  }

  /** Replaces the old key with the next one, if that belongs to the issuing CA. */
  #promoteNextKey(): void {
    const next = this.#readIfPresent(NEXT_KEY);
    if (next === null || this.#caOfKey(next) !== this.issuer()) return;
    this.write(KEY, next);
    this.remove(NEXT_KEY);
  }

  /** Deletes the CA keys, because a removed member must not sign certificates for the cluster. */
  deleteKey(): void {
    for (const name of [NEXT_KEY, KEY]) this.remove(name);
  }

  /** Makes the CA of `certificate` the issuing one, and keeps trusting the others. */
  protected setIssuer(certificate: string): void {
    const ca = this.crypto.casIn(certificate)[0]!.fingerprint;
    this.#update(TRUSTED, certificate + textOf(this.#casIn(TRUSTED).filter(({ fingerprint }) => fingerprint !== ca)));
  }

  /** The stored join token with which this member is joining, or null once the member is a voter. */
  get invitation(): string | null {
    return this.has("invitation") ? this.read("invitation") : null;
  }

  /** Stores the join token with which this machine will join, using its existing certificate. */
  saveJoinToken(joinToken: string): void {
    this.write("invitation", joinToken);
  }

  /**
   * Stores a certificate that another member has signed. `certificatePem` is this member's certificate followed by the
   * CA's. The join token is written last, so that its presence implies that the certificate files belong to that token.
   * An observer stores no token.
   */
  accept(certificatePem: string, caPem: string, joinToken: string | null): void {
    const ca = this.crypto.casIn(caPem)[0]!.fingerprint;
    this.#leaveUnless({ cas: [ca], registry: Registry.EMPTY });
    const { registry } = this.lineage();
    // A recovered cluster has missed the later rotation. Its voters would learn of it from this machine, and delete
    // their CA key for one that none of them has.
    if (latestCaOf(registry.rotation, ca) !== ca) {
      this.registry.discard();
      this.registry.spool(Registry.EMPTY.with({ ...registry, rotation: null }));
    }
    for (const name of ["invitation", KEY, NEXT_KEY, CHAIN, FORMER]) this.remove(name);
    this.write(TRUSTED, caPem);
    this.write("member.pem", certificatePem);
    if (joinToken !== null) this.saveJoinToken(joinToken);
  }

  /** Like {@link accept}, for a renewed certificate. The machine keeps its keys, and trusts the earlier CAs. */
  acceptRenewal(certificatePem: string, caPem: string): void {
    this.setIssuer(caPem);
    this.write("member.pem", certificatePem);
  }

  /** Stores the CA key and deletes the join token, after this member has become a voter. Throws if it is another key. */
  becomeVoter(key: string): void {
    if (this.#caOfKey(key) !== this.issuer()) throw new Error(WRONG_KEY);
    this.write(KEY, key);
    this.remove("invitation");
  }

  /** Creates a new CA. It replaces any stored CA whose key is missing. */
  create(clock: Clock): void {
    const { fingerprint, certificate, key } = this.crypto.create(clock);
    this.registry.discard();
    const files = new Map(Object.entries({ [TRUSTED]: certificate, [KEY]: key }));
    this.adopt({ cas: [fingerprint], registry: Registry.EMPTY, files });
  }

  /** Returns the stored registry and CAs, and why the registry is lost, if it is. */
  lineage(): CaLineage & { readonly loss: string | null } {
    const { registry, spooled, loss } = this.registry.load();
    const cas = nullOnError(() => this.cas) ?? [];
    return { cas: cas.map(({ fingerprint }) => fingerprint), registry: registry.merge(spooled), loss };
  }

  /** Like {@link lineage}, with the files that can be read. */
  state(): CaState & { readonly loss: string | null } {
    const readable = CA_FILES.filter((name) => nullOnError(() => this.read(name)) !== null);
    const files = new Map(readable.map((name) => [name, this.read(name)]));
    const keys = [KEY, NEXT_KEY].flatMap((name) => this.#caOfKey(files.get(name) ?? null) ?? []);
    return { ...this.lineage(), files, keys };
  }

  /**
   * Returns the CA's files and the certificate registry, by file name, for an encrypted backup. Requires the CA key.
   * Throws a user-facing Error if the registry is lost.
   */
  exportState(): Record<string, string> {
    const registry = encodeRegistry(this.registry.read());
    const files = CA_FILES.filter((name) => this.has(name)).map((name) => [name, this.read(name)]);
    return { ...Object.fromEntries(files), [REGISTRY_FILE]: registry };
  }

  /**
   * Takes the CA of another machine or a backup, which has the key, and forgets no revocation of the same cluster. The key
   * file is written last, so that its presence implies that the other files belong to the same CA.
   */
  adopt(state: Omit<CaState, "keys">): void {
    this.#leaveUnless(state);
    // The registry comes first, so that a crash cannot leave a CA without its revocations.
    this.registry.spool(state.registry);
    if (nullOnError(() => this.issuer()) !== state.cas[0])
      for (const name of [NEXT_KEY, CHAIN, FORMER, KEY, "invitation", "member.pem"]) this.remove(name);
    for (const name of CA_FILES) if (state.files.has(name)) this.write(name, state.files.get(name)!);
  }

  /** Discards the registry of another cluster than `next`, where its revocations would reject other people's names. */
  #leaveUnless(next: CaLineage): void {
    const own = this.lineage();
    if (own.cas.length > 0 && !isSameLineage(own, next)) this.registry.discard();
  }

  /** Writes a file unless it has this text. Empty text is not written. */
  #update(name: string, text: string): void {
    if (text !== "" && this.#readIfPresent(name) !== text) this.write(name, text);
  }

  /** Throws if authority.pem is missing or corrupt. The other files are derived, so a corrupt one counts as empty. */
  #casIn(name: string): Ca[] {
    const parse = (): Ca[] => this.crypto.casIn(this.read(name));
    return name === TRUSTED ? parse() : ((this.has(name) ? nullOnError(parse) : null) ?? []);
  }

  /** Returns null for a missing or corrupt key. */
  #caOfKey(key: string | null): string | null {
    return key === null ? null : nullOnError(() => this.crypto.fingerprintOfKey(key));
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
    return this.io.disk.exists(this.path(name));
  }

  protected read(name: string): string {
    return readFile(this.io.disk, this.path(name)).toString("latin1");
  }

  protected write(name: string, text: string): void {
    writeFileDurably(this.io.disk, this.path(name), text);
  }

  /** Also deletes the temporary file that a crash during a write may have left, which may hold a key. */
  protected remove(name: string): void {
    for (const each of [name, `${name}.new`]) if (this.has(each)) this.io.disk.remove(this.path(each));
  }
}

/**
 * Validates what {@link CaFiles.exportState} has returned. Other names than this release's are ignored. Throws a
 * user-facing Error if a file is missing or malformed.
 */
export function parseCaState(state: Readonly<Record<string, string>>, crypto: CaCrypto): CaState {
  const read = <T>(name: string, parse: (text: string) => T): T => {
    try {
      if (typeof state[name] !== "string") throw new Error("it is missing");
      return parse(state[name]);
    } catch (error) {
      throwIfBroken(error);
      throw new Error(`the CA's file ${name} cannot be used: ${(error as Error).message}`, { cause: error });
    }
  };
  const names = CA_FILES.filter((name) => name in state || name === TRUSTED || name === KEY);
  const cas = [TRUSTED, FORMER, CHAIN].flatMap((name) => (names.includes(name) ? read(name, crypto.casIn) : []));
  const keys = names.flatMap((name) => (name.endsWith(".key") ? read(name, crypto.fingerprintOfKey) : []));
  read(KEY, () => {
    if (!keys.includes(cas[0]!.fingerprint)) throw new Error("it is not the key of the CA");
  });
  return {
    files: new Map(names.map((name) => [name, state[name]!])),
    cas: cas.map(({ fingerprint }) => fingerprint),
    keys,
    registry: read(REGISTRY_FILE, decodeRegistry),
  };
}

/** True if both are of one cluster, before or after any number of rotations. */
export function isSameLineage(a: CaLineage, b: CaLineage): boolean {
  const knows = ({ cas, registry }: CaLineage, ca: string): boolean =>
    cas.includes(ca) || rotationsOf(registry.rotation, ca).length > 0;
  return a.cas.some((ca) => knows(b, ca)) || b.cas.some((ca) => knows(a, ca));
}

function textOf(cas: readonly Ca[]): string {
  return cas.map(({ certificate }) => certificate).join("");
}
