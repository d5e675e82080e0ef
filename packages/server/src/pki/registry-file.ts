/**
 * Stores the certificate registry (lifecycle/src/pki/registry.ts) beside the CA's files:
 *
 *   <data-dir>/authority/registry          written only by the member or observer that holds the directory's lock
 *                        has-registry      marks that `registry` has existed, so that its absence is a loss
 *                        registry-ID.spool a part of a registry that a command has left for the member to merge
 */
import { randomBytes } from "node:crypto";
import { existsSync, readdirSync, readFileSync, renameSync, rmSync, statSync } from "node:fs";
import { readdir, readFile, rm } from "node:fs/promises";
import { Registry } from "@quorate/lifecycle/pki/registry";
import { decodeRegistry, encodeRegistry } from "@quorate/lifecycle/pki/registry-codec";
import type { RegistryStorage, StoredRegistry } from "@quorate/lifecycle/pki/registry-deps";
import { type Log, silentLog, throwIfBroken } from "@quorate/platform";
import { writePrivateFile, writePrivateFileInBackground } from "../system/private-file.ts";

export const REGISTRY_FILE = "registry";
const MARKER_FILE = "has-registry";
const SPOOL_FILE = /^registry-[0-9a-f]+\.spool$/;

export class RegistryFile implements RegistryStorage {
  readonly #directory: string;
  readonly #log: Log;
  /** The spool files that could not be read, each of which is reported once. */
  readonly #unreadable = new Set<string>();

  /** `directory` is the `authority` directory. */
  constructor(directory: string, log: Log = silentLog) {
    this.#directory = directory;
    this.#log = log;
  }

  load(): StoredRegistry {
    const directory = this.#directory;
    // The member stores a spool file's contents before it deletes the file, so reading in this order misses nothing.
    const parts: Registry[] = [];
    for (const name of namesIn(directory).filter((each) => SPOOL_FILE.test(each))) {
      try {
        parts.push(decodeRegistry(readFileSync(`${directory}/${name}`, "utf8")));
      } catch (error) {
        this.#skip(name, error);
      }
    }
    const spooled = mergeAll(parts);
    const isExpected = existsSync(`${directory}/${MARKER_FILE}`);
    try {
      return { registry: decodeRegistry(readFileSync(`${directory}/${REGISTRY_FILE}`, "utf8")), spooled, loss: null };
    } catch (error) {
      throwIfBroken(error);
      const { code, message } = error as NodeJS.ErrnoException;
      const isAbsent = code === "ENOENT" || code === "ENOTDIR";
      const cause = isAbsent ? "is missing" : `cannot be read (${message})`;
      const loss = isAbsent && !isExpected ? null : `the certificate registry ${directory}/${REGISTRY_FILE} ${cause}`;
      return { registry: Registry.EMPTY, spooled, loss };
    }
  }

  async save(encoded: string): Promise<void> {
    await writePrivateFileInBackground(`${this.#directory}/${REGISTRY_FILE}`, encoded);
    if (!(await readdir(this.#directory)).includes(MARKER_FILE))
      await writePrivateFileInBackground(`${this.#directory}/${MARKER_FILE}`, "");
  }

  async readSpool(): ReturnType<RegistryStorage["readSpool"]> {
    const names = await readdir(this.#directory).catch(() => []);
    const paths: string[] = [];
    const parts: Registry[] = [];
    for (const name of names.filter((each) => SPOOL_FILE.test(each))) {
      try {
        parts.push(decodeRegistry(await readFile(`${this.#directory}/${name}`, "utf8")));
        paths.push(`${this.#directory}/${name}`);
      } catch (error) {
        this.#skip(name, error);
      }
    }
    // A file that stays is merged again, which changes nothing.
    const remove = async (): Promise<void> => void (await Promise.allSettled(paths.map((path) => rm(path))));
    return paths.length === 0 ? null : { registry: mergeAll(parts), remove };
  }

  #skip(name: string, error: unknown): void {
    throwIfBroken(error);
    if ((error as NodeJS.ErrnoException).code === "ENOENT" || this.#unreadable.has(name)) return;
    this.#unreadable.add(name);
    this.#log.warn("cannot read a spool file of the certificate registry", {
      path: `${this.#directory}/${name}`,
      error,
    });
  }
}

/**
 * Reads the registry and the spool in an `authority` directory, whether or not its member runs. Throws a user-facing
 * Error if the registry is lost.
 */
export function readRegistry(directory: string): Registry {
  const { registry, spooled, loss } = new RegistryFile(directory).load();
  if (loss !== null) throw new Error(`${loss}: ${lossAdvice(directory)}`);
  return registry.merge(spooled);
}

/** Says what to do about a lost registry. */
export function lossAdvice(directory: string): string {
  return (
    "a running member fetches it from the other voters. If none has it, copy it from an observer or a copy of this directory, or " +
    `delete ${directory}/${REGISTRY_FILE} and ${directory}/${MARKER_FILE} and repeat all revocations; then restart the member`
  );
}

/**
 * Durably leaves `registry` for the member to merge, within a second if it runs. The file belongs to the directory's
 * owner, even under sudo. Throws system errors.
 */
export function spool(directory: string, registry: Registry): void {
  if (registry === Registry.EMPTY) return;
  const path = `${directory}/registry-${randomBytes(8).toString("hex")}.spool`;
  writePrivateFile(path, encodeRegistry(registry), process.getuid?.() === 0 ? statSync(directory) : undefined);
}

/**
 * Replaces a lost registry with an empty one, and keeps the corrupt file as `registry.corrupt`. The caller has spooled
 * another machine's registry in its place. Throws system errors.
 */
export function acceptLoss(directory: string): void {
  const path = `${directory}/${REGISTRY_FILE}`;
  if (existsSync(path)) renameSync(path, `${path}.corrupt`);
  rmSync(`${directory}/${MARKER_FILE}`, { force: true });
}

/**
 * Deletes the registry and the spool of a machine that moves to a cluster with an unrelated CA, where its revocations of
 * names would reject other people's certificates. Throws system errors.
 */
export function discardRegistry(directory: string): void {
  const spooled = namesIn(directory).filter((name) => SPOOL_FILE.test(name));
  for (const name of [MARKER_FILE, REGISTRY_FILE, ...spooled]) rmSync(`${directory}/${name}`, { force: true });
}

/** Merges by halves, because a stopped member's spool can have thousands of files. */
function mergeAll(parts: readonly Registry[]): Registry {
  if (parts.length <= 1) return parts[0] ?? Registry.EMPTY;
  const half = parts.length >>> 1;
  return mergeAll(parts.slice(0, half)).merge(mergeAll(parts.slice(half)));
}

function namesIn(directory: string): string[] {
  try {
    return readdirSync(directory);
  } catch {
    // Reading the registry in the same directory fails too, and reports the cause.
    return [];
  }
}
