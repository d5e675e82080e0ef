/** A machine's `authority` directory: the production files on a simulated disk, their faults, and what the oracles read. */
import { type CaCrypto, CaFiles } from "@quorate/lifecycle/pki/ca-files";
import { fakeCa } from "@quorate/lifecycle/testing/fake-ca";
import { type Disk, type Log, writeFileDurably } from "@quorate/platform";
import type { SimDisk } from "@quorate/wal/testing";
import type { SimProcess } from "../cluster/process.ts";
import { DATA } from "../cluster/supervisor-host.ts";
import type { Prng } from "../engine/prng.ts";
import { makeDurably } from "../recovery/file-operations.ts";
import { type Certificate, randomHex } from "./certificates.ts";

type View = { certificate: Certificate; issuer: string; anchors: string[]; keys: string[] };

export class MachineFiles extends CaFiles {
  /** If set, `crash` is called before the write, rename, removal or fsync that follows `callsLeft` further ones. */
  crashPoint: { callsLeft: number; readonly crash: (call: string) => void } | null = null;
  /** While true, the registry cannot be stored. */
  isFull = false;
  readonly #disk: SimDisk;
  #view: View | null = null;

  constructor(disk: SimDisk, rng: Prng, crypto: CaCrypto) {
    const io = { disk, newId: () => randomHex(rng, 8), matchOwner: () => {}, writeInBackground: async () => {} };
    super(`${DATA}/authority`, io, crypto);
    this.#disk = disk;
  }

  /** The parsed files. It is the same object until they change. */
  get view(): View {
    this.#view ??= {
      certificate: JSON.parse(this.read("member.pem")),
      issuer: this.issuer(),
      anchors: this.trustedFingerprints,
      keys: [...this.state().keys],
    };
    return this.#view;
  }

  get certificate(): Certificate {
    return this.view.certificate;
  }

  /** Call after a crash, which may have undone changes. */
  dropCache(): void {
    this.#view = null;
  }

  /** Stores the certificate with which this machine joins, and the CA key too if it is a `founder`. */
  certify(certificate: Certificate, isFounder = false): void {
    const ca = fakeCa(certificate.signer);
    makeDurably(this.#disk, this.directory);
    this.accept(JSON.stringify(certificate), ca.certificate, null);
    if (isFounder) this.becomeVoter(ca.key);
    this.dropCache();
  }

  /** Returns the files as `process` sees them. Once it has ended, each of its writes fails. */
  openIn(process: SimProcess, diskDone: () => Promise<void>, log: Log): CaFiles {
    const real = this.#disk;
    const change = <Result>(call: string, path: string, work: () => Result): Result => {
      const point = this.crashPoint;
      if (!process.isEnded && point !== null && point.callsLeft-- === 0) {
        this.crashPoint = null;
        point.crash(`${call} ${path.replace(/.*\/|-\w+(?=\.spool)/g, "")}`);
      }
      if (process.isEnded) throw new Error("the process has ended");
      if (!path.includes("registry")) this.dropCache();
      return work();
    };
    const disk: Partial<Disk> = {
      exists: (path) => real.exists(path),
      readDirectory: (path) => real.readDirectory(path),
      open: (path, mode) => {
        const file = mode === "read" ? real.open(path, mode) : change("write", path, () => real.open(path, mode));
        return { ...file, sync: () => change("fsync", path, file.sync) };
      },
      rename: (from, to) => change("rename", to, () => real.rename(from, to)),
      remove: (path) => change("remove", path, () => real.remove(path)),
      removeInBackground: (path, done) =>
        void diskDone()
          .then(() => disk.remove!(path))
          .then(() => done(null), done),
      syncDirectory: (path) => change("fsync", path, () => real.syncDirectory(path)),
    };
    const writeInBackground = async (path: string, text: string): Promise<void> => {
      await diskDone();
      if (this.isFull) throw new Error("no space left on device");
      writeFileDurably(disk as Disk, path, text);
      await diskDone();
    };
    return new CaFiles(this.directory, { ...this.io, disk: disk as Disk, writeInBackground }, this.crypto, log);
  }

  /** Deletes the registry file or inverts one of its bytes. Returns false if that would go unnoticed. */
  loseRegistry(rng: Prng): boolean {
    const [disk, { path }] = [this.#disk, this.registry];
    if (!this.has("has-registry") || !disk.exists(path)) return false;
    disk.syncDirectory(this.directory);
    const bytes = disk.contents(path);
    const position = rng.below(bytes.length);
    if (rng.oneIn(2)) disk.damage(path, position, Uint8Array.of(~bytes[position]!));
    else disk.remove(path);
    disk.syncDirectory(this.directory);
    return true;
  }
}
