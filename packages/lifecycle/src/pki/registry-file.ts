/**
 * Stores the certificate registry (registry.ts) beside the CA's files:
 *
 *   <data-dir>/authority/registry          written only by the member or observer that holds the directory's lock
 *                        has-registry      marks that `registry` has existed, so that its absence is a loss
 *                        registry-ID.spool a part of a registry that a command has left for the member to merge
 */
import {
  type Disk,
  type Log,
  nullOnError,
  silentLog,
  throwIfBroken,
  withFile,
  writeFileDurably,
} from "@quorate/platform";
import { Registry } from "./registry.ts";
import { decodeRegistry, encodeRegistry } from "./registry-codec.ts";
import type { RegistryStorage, StoredRegistry } from "./registry-deps.ts";

export const REGISTRY_FILE = "registry";
const MARKER_FILE = "has-registry";
const SPOOL_FILE = /^registry-[0-9a-f]+\.spool$/;

/** The disk that holds an `authority` directory. */
export interface AuthorityDisk {
  readonly disk: Disk;
  /** Like `writeFileDurably`, but off the event loop. */
  writeInBackground(path: string, text: string): Promise<void>;
  /** Gives a new file to the owner of its directory, if this process runs as root. */
  matchOwner(path: string): void;
  /** Returns a random ID, in hexadecimal. */
  newId(): string;
}

export class RegistryFile implements RegistryStorage {
  readonly path: string;
  readonly #directory: string;
  readonly #marker: string;
  readonly #io: AuthorityDisk;
  readonly #log: Log;
  /** The spool files that could not be read, each of which is reported once. */
  readonly #unreadable = new Set<string>();

  /** `directory` is the `authority` directory. */
  constructor(directory: string, io: AuthorityDisk, log: Log = silentLog) {
    this.path = `${directory}/${REGISTRY_FILE}`;
    this.#directory = directory;
    this.#marker = `${directory}/${MARKER_FILE}`;
    this.#io = io;
    this.#log = log;
  }

  load(): StoredRegistry {
    // The member stores a spool file's contents before it deletes the file, so reading in this order misses nothing.
    const spooled = mergeAll([...this.#spooled().values()]);
    // Only a marker that is known to be absent shows that nothing was ever revoked.
    const isExpected = nullOnError(() => this.#io.disk.exists(this.#marker)) ?? true;
    try {
      return { registry: this.#decode(this.path), spooled, loss: null };
    } catch (error) {
      throwIfBroken(error);
      const { code, message } = error as NodeJS.ErrnoException;
      const isAbsent = code === "ENOENT" || code === "ENOTDIR";
      const cause = isAbsent ? "is missing" : `cannot be read (${message})`;
      const loss = isAbsent && !isExpected ? null : `the certificate registry ${this.path} ${cause}`;
      return { registry: Registry.EMPTY, spooled, loss };
    }
  }

  /** Reads the registry and the spool, whether or not the member runs. Throws a user-facing Error if it is lost. */
  read(): Registry {
    const { registry, spooled, loss } = this.load();
    if (loss !== null) throw new Error(`${loss}: ${this.lossAdvice}`);
    return registry.merge(spooled);
  }

  /** Says what to do about a lost registry. */
  get lossAdvice(): string {
    return (
      "a running member fetches it from the other voters. If none has it, copy it from an observer or a copy of this directory, or " +
      `delete ${this.path} and ${this.#marker} and repeat all revocations; then restart the member`
    );
  }

  async save(encoded: string): Promise<void> {
    await this.#io.writeInBackground(this.path, encoded);
    if (!this.#io.disk.exists(this.#marker)) await this.#io.writeInBackground(this.#marker, "");
  }

  async readSpool(): ReturnType<RegistryStorage["readSpool"]> {
    const parts = this.#spooled();
    // A file that stays is merged again, which changes nothing.
    const removal = (path: string) => new Promise((done) => this.#io.disk.removeInBackground(path, done));
    const remove = async (): Promise<void> => void (await Promise.all([...parts.keys()].map(removal)));
    return parts.size === 0 ? null : { registry: mergeAll([...parts.values()]), remove };
  }

  /**
   * Durably leaves `registry` for the member to merge, within a second if it runs. The file belongs to the directory's
   * owner, even under sudo. Throws system errors.
   */
  spool(registry: Registry): void {
    if (registry === Registry.EMPTY) return;
    const { disk, newId, matchOwner } = this.#io;
    writeFileDurably(disk, `${this.#directory}/registry-${newId()}.spool`, encodeRegistry(registry), matchOwner);
  }

  /**
   * Replaces a lost registry with an empty one, and keeps the corrupt file as `registry.corrupt`. The caller has spooled
   * another machine's registry in its place. Throws system errors.
   */
  acceptLoss(): void {
    const { disk } = this.#io;
    if (disk.exists(this.path)) disk.rename(this.path, `${this.path}.corrupt`);
    if (disk.exists(this.#marker)) disk.remove(this.#marker);
  }

  /** Deletes the registry and the spool. Throws system errors. */
  discard(): void {
    const { disk } = this.#io;
    for (const path of [this.#marker, this.path, ...this.#spoolPaths()]) if (disk.exists(path)) disk.remove(path);
  }

  /** Returns the contents of the readable spool files, by path. */
  #spooled(): Map<string, Registry> {
    const parts = new Map<string, Registry>();
    for (const path of this.#spoolPaths()) {
      try {
        parts.set(path, this.#decode(path));
      } catch (error) {
        throwIfBroken(error);
        if ((error as NodeJS.ErrnoException).code === "ENOENT" || this.#unreadable.has(path)) continue;
        this.#unreadable.add(path);
        this.#log.warn("cannot read a spool file of the certificate registry", { path, error });
      }
    }
    return parts;
  }

  #spoolPaths(): string[] {
    // If the directory cannot be listed, reading the registry fails too, and reports the cause.
    const names = nullOnError(() => this.#io.disk.readDirectory(this.#directory)) ?? [];
    return names.filter((name) => SPOOL_FILE.test(name)).map((name) => `${this.#directory}/${name}`);
  }

  #decode(path: string): Registry {
    return decodeRegistry(readFile(this.#io.disk, path).toString());
  }
}

/** Returns a whole file. Throws the system's error, also if the file is missing. */
export function readFile(disk: Disk, path: string): Buffer {
  return withFile(disk.open(path, "read"), (file) => {
    const bytes = Buffer.alloc(file.sizeBytes());
    return bytes.subarray(0, file.read(bytes, bytes.length, 0));
  });
}

/** Merges by halves, because a stopped member's spool can have thousands of files. */
function mergeAll(parts: readonly Registry[]): Registry {
  if (parts.length <= 1) return parts[0] ?? Registry.EMPTY;
  const half = parts.length >>> 1;
  return mergeAll(parts.slice(0, half)).merge(mergeAll(parts.slice(half)));
}
