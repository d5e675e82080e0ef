/**
 * A machine's `authority` directory on its simulated disk. It stands in for server/src/pki/ca-files.ts and
 * registry-file.ts, and writes the same files in the same order, except that one file holds all CA certificates. A
 * process can crash before each write, rename, removal and fsync.
 */
import type { CaStore } from "@quorate/lifecycle/pki/ca-installer";
import type { CaTrust } from "@quorate/lifecycle/pki/ca-trust";
import type { KeysFile } from "@quorate/lifecycle/pki/member-keys";
import { Registry } from "@quorate/lifecycle/pki/registry";
import { CorruptRegistry, decodeRegistry, encodeRegistry } from "@quorate/lifecycle/pki/registry-codec";
import type { RegistryStorage, StoredRegistry } from "@quorate/lifecycle/pki/registry-deps";
import { fakeCa } from "@quorate/lifecycle/testing/fake-ca";
import type { SimDisk } from "@quorate/wal/testing";
import type { SimProcess } from "../cluster/process.ts";
import { DATA } from "../cluster/supervisor-host.ts";
import type { Prng } from "../engine/prng.ts";
import { makeDurably, writeFile } from "../recovery/file-operations.ts";
import type { Certificate } from "./certificates.ts";

/** The CAs that a machine's files name, by fingerprint. */
export interface StoredTrust {
  readonly issuer: string;
  /** All CAs with which the machine verifies chains, including the issuer and the dropped ones. */
  readonly anchors: readonly string[];
  readonly chain: readonly string[];
}

const DIRECTORY = `${DATA}/authority`;
const TRUST = "authority.pem";
const KEY = "authority.key";
const NEXT_KEY = "authority-next.key";
const CERTIFICATE = "member.pem";
const REGISTRY = "registry";
const MARKER = "has-registry";

export class AuthorityDirectory {
  /** If set, `crash` is called before the disk call that follows `callsLeft` further ones. */
  crashPoint: { callsLeft: number; readonly crash: (call: string) => void } | null = null;
  /** While true, the registry cannot be stored. */
  isFull = false;
  readonly #disk: SimDisk;
  /** The contents of the files that were read since they last changed. */
  readonly #cache = new Map<string, unknown>();
  #spoolCount = 0;

  constructor(disk: SimDisk) {
    this.#disk = disk;
  }

  /** False until the machine has a certificate. */
  get exists(): boolean {
    return this.#json(CERTIFICATE) !== null;
  }

  get trust(): StoredTrust {
    return this.#json<StoredTrust>(TRUST)!;
  }

  get certificate(): Certificate {
    return this.#json<Certificate>(CERTIFICATE)!;
  }

  /** The CAs whose keys are stored. */
  get keys(): string[] {
    return [KEY, NEXT_KEY].flatMap((name) => this.#json<string>(name) ?? []);
  }

  /** Call after a crash, which may have undone changes. */
  dropCache(): void {
    this.#cache.clear();
  }

  /** Stores the machine's certificate, after making its signer the issuing CA. */
  accept(certificate: Certificate, process: SimProcess): void {
    const { anchors = [], chain = [] } = this.#json<StoredTrust>(TRUST) ?? {};
    const issuer = certificate.signer;
    if (!this.exists) makeDurably(this.#disk, DIRECTORY);
    this.#update(TRUST, { issuer, anchors: [...new Set([issuer, ...anchors])], chain }, process);
    this.#update(CERTIFICATE, certificate, process);
  }

  /** Stores the key of the issuing CA, as a new voter does. */
  becomeVoter(process: SimProcess): void {
    this.#update(KEY, this.trust.issuer, process);
  }

  /** `installed` is called after each installation, and `saved` when a CA's key has become durable. */
  caStore(process: SimProcess, installed: () => void, saved: (ca: string) => void): CaStore {
    const promote = (): void => {
      if (this.#json(NEXT_KEY) !== this.trust.issuer) return;
      this.becomeVoter(process);
      this.#remove(NEXT_KEY, process);
    };
    return {
      issuer: () => this.trust.issuer,
      ownSigner: () => this.trust.anchors.find((ca) => ca === this.certificate.signer) ?? null,
      keyOf: (ca) => (this.keys.includes(ca) ? fakeCa(ca).key : null),
      saveKey: (ca, key) => {
        if (key !== fakeCa(ca).key) throw new Error("the key that another member sent is not the CA key");
        promote();
        this.#update(NEXT_KEY, ca, process);
        if (!process.isEnded) saved(ca);
      },
      install: ({ issuer: { fingerprint: issuer }, next, trusted, former, chain }: CaTrust) => {
        if (!this.keys.includes(issuer)) this.#remove(KEY, process);
        const anchors = [issuer, ...[...trusted, ...former].map(({ fingerprint }) => fingerprint)];
        this.#update(TRUST, { issuer, anchors, chain }, process);
        promote();
        if (this.#json(NEXT_KEY) !== next?.fingerprint) this.#remove(NEXT_KEY, process);
        if (!process.isEnded) installed();
      },
    };
  }

  keysFile(process: SimProcess): KeysFile {
    return { read: () => this.#json("member-keys"), write: (text) => this.#update("member-keys", text, process) };
  }

  load(): StoredRegistry {
    const spooled = this.#merged(this.#spoolNames());
    const text = this.#read(REGISTRY);
    if (text === null)
      return {
        registry: Registry.EMPTY,
        spooled,
        loss: this.#read(MARKER) === null ? null : "the registry is missing",
      };
    try {
      return { registry: decodeRegistry(text), spooled, loss: null };
    } catch (error) {
      if (!(error instanceof CorruptRegistry)) throw error;
      return { registry: Registry.EMPTY, spooled, loss: "the registry is corrupt" };
    }
  }

  /** Leaves a registry for the member to merge, as a command does. */
  spool(registry: Registry): void {
    writeFile(this.#disk, `${DIRECTORY}/registry-${++this.#spoolCount}.spool`, Buffer.from(encodeRegistry(registry)));
    this.#disk.syncDirectory(DIRECTORY);
  }

  /** `diskDone` resolves after the latency of one fsync. */
  registryStorage(process: SimProcess, diskDone: () => Promise<void>): RegistryStorage {
    return {
      load: () => this.load(),
      save: async (encoded) => {
        await diskDone();
        if (this.isFull) throw Object.assign(new Error("no space left on device"), { code: "ENOSPC" });
        for (const _ of this.#replace(REGISTRY, encoded, process)) await diskDone();
        if (this.#read(MARKER) === null) for (const _ of this.#replace(MARKER, "", process)) await diskDone();
        if (process.isEnded) await diskDone();
      },
      readSpool: async () => {
        const names = this.#spoolNames();
        const remove = async (): Promise<void> => names.forEach((name) => void this.#remove(name, process));
        return names.length === 0 ? null : { registry: this.#merged(names), remove };
      },
    };
  }

  /** Deletes the registry file or inverts one of its bytes. Returns false if that would go unnoticed. */
  loseRegistry(rng: Prng): boolean {
    const [disk, path] = [this.#disk, `${DIRECTORY}/${REGISTRY}`];
    if (this.#read(MARKER) === null || !disk.exists(path)) return false;
    disk.syncDirectory(DIRECTORY);
    const bytes = disk.contents(path);
    const position = rng.below(bytes.length);
    if (rng.oneIn(2)) disk.damage(path, position, Uint8Array.of(~bytes[position]!));
    else disk.remove(path);
    disk.syncDirectory(DIRECTORY);
    return true;
  }

  #spoolNames(): string[] {
    return (this.exists ? this.#disk.readDirectory(DIRECTORY) : []).filter((name) => name.endsWith(".spool"));
  }

  #merged(names: readonly string[]): Registry {
    return names.reduce((all, name) => all.merge(decodeRegistry(this.#read(name)!)), Registry.EMPTY);
  }

  #read(name: string): string | null {
    const path = `${DIRECTORY}/${name}`;
    return this.#disk.exists(path) ? Buffer.from(this.#disk.contents(path)).toString() : null;
  }

  #json<Value>(name: string): Value | null {
    if (!this.#cache.has(name)) this.#cache.set(name, JSON.parse(this.#read(name) ?? "null"));
    return this.#cache.get(name) as Value | null;
  }

  #update(name: string, value: unknown, process: SimProcess): void {
    const text = JSON.stringify(value);
    if (text !== JSON.stringify(this.#json(name))) for (const _ of this.#replace(name, text, process));
  }

  /** Replaces a file atomically and durably. Yields where an asynchronous write lets other events run. */
  *#replace(name: string, text: string, process: SimProcess): Generator<void> {
    const [disk, path, bytes] = [this.#disk, `${DIRECTORY}/${name}`, Buffer.from(text)];
    if (!this.#survives(`write ${name}`, process)) return;
    if (disk.exists(`${path}.new`)) disk.remove(`${path}.new`);
    const file = disk.open(`${path}.new`, "create");
    file.write(bytes, 0, bytes.length, 0);
    if (!this.#survives(`fsync ${name}`, process)) return;
    file.sync();
    file.close();
    if (!this.#survives(`rename ${name}`, process)) return;
    disk.rename(`${path}.new`, path);
    this.#cache.delete(name);
    yield;
    if (this.#survives(`fsync the directory of ${name}`, process)) disk.syncDirectory(DIRECTORY);
  }

  #remove(name: string, process: SimProcess): void {
    if (!this.#disk.exists(`${DIRECTORY}/${name}`) || !this.#survives(`remove ${name}`, process)) return;
    this.#disk.remove(`${DIRECTORY}/${name}`);
    this.#cache.delete(name);
  }

  /**
   * Returns false if the process has exited, or crashes now. Its code then runs on to the end of the event, without any
   * effect: throwing instead would reject promises that the production code does not await.
   */
  #survives(call: string, process: SimProcess): boolean {
    const point = this.crashPoint;
    if (process.isEnded || point === null || point.callsLeft-- > 0) return !process.isEnded;
    this.crashPoint = null;
    point.crash(call.replace(/-\d+\.spool/, " spool"));
    return !process.isEnded;
  }
}
