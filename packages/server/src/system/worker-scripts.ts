/**
 * Finds the scripts of threads and child processes. A member starts those long after its own start, when an upgrade may have removed or
 * replaced its installation: `nvm uninstall` removes a global package along with Node.
 *
 * Invariant: a process runs only workers of its own build. A worker of another build may misread its orders, or the database.
 *
 * So the names of the compiled scripts have a hash of the workers' code, as do those of all files that they import (build/build.js). The
 * build also packs the scripts into an archive, whose name has that hash too. The process keeps the archive open from its start, and
 * unpacks it into TMPDIR when a script is gone.
 */
import { existsSync, fstatSync, lstatSync, mkdtempSync, openSync, readSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";

/** Defined by the build. The workers in the archive get "". */
declare const WORKERS_HASH: string;

/** "" in the sources and in the archive, where the names of scripts have no hash. */
const HASH: string = typeof WORKERS_HASH === "string" ? WORKERS_HASH : "";

interface Archive {
  /** The open archive, a compressed JSON object of texts by their file names. An error of opening it matters only once a script is gone. */
  readonly descriptor: number | Error;
  unpacked: { readonly directory: string; readonly names: readonly string[] } | null;
}

/** It belongs to the process, or to the thread of an embedded member, and stays open until that exits. */
const archive: Archive | null = HASH === "" ? null : { descriptor: openArchive(), unpacked: null };

/**
 * The script `name`, without an extension, that lies beside the module at `moduleUrl`: its source, or its compiled file. Throws an Error
 * for people if the installation is gone and the scripts cannot be unpacked.
 */
export function workerScript(name: string, moduleUrl: string): URL {
  if (archive === null) return new URL(`./${name}.${moduleUrl.endsWith(".ts") ? "ts" : "js"}`, moduleUrl);
  const installed = new URL(`./${name}-${HASH}.js`, moduleUrl);
  if (existsSync(installed)) return installed;
  try {
    return pathToFileURL(join(unpackedDirectory(archive), `${name}.js`));
  } catch (cause) {
    const reason = (cause as Error).message;
    throw new Error(`the member's installation has been removed or replaced (${reason}): restart it`, { cause });
  }
}

/** Removes what was unpacked. A process that exits does so by itself; one that ends by a signal has to call this. */
export function removeUnpackedScripts(): void {
  if (archive?.unpacked) rmSync(archive.unpacked.directory, { recursive: true, force: true });
}

function openArchive(): number | Error {
  try {
    return openSync(new URL(`./workers-${HASH}.json.gz`, import.meta.url), "r");
  } catch (error) {
    return error as Error;
  }
}

function unpackedDirectory(archive: Archive): string {
  const { descriptor, unpacked } = archive;
  if (typeof descriptor !== "number") throw descriptor;
  if (unpacked !== null && isIntact(unpacked.directory, unpacked.names)) return unpacked.directory;
  const bytes = Buffer.alloc(fstatSync(descriptor).size);
  readSync(descriptor, bytes, 0, bytes.length, 0);
  const texts: Record<string, string> = JSON.parse(process.getBuiltinModule("node:zlib").gunzipSync(bytes).toString());
  const directory = mkdtempSync(join(tmpdir(), "quorate-workers-"));
  try {
    for (const [name, text] of Object.entries(texts)) writeFileSync(join(directory, name), text);
  } catch (error) {
    rmSync(directory, { recursive: true, force: true });
    throw error;
  }
  if (unpacked === null) process.once("exit", removeUnpackedScripts);
  archive.unpacked = { directory, names: Object.keys(texts) };
  return directory;
}

/** Systems clean old files out of TMPDIR, and another user could then make a directory of the same name. */
function isIntact(directory: string, names: readonly string[]): boolean {
  const status = lstatSync(directory, { throwIfNoEntry: false });
  const isOurs = status?.isDirectory() === true && status.uid === (process.geteuid?.() ?? status.uid);
  return isOurs && names.every((name) => existsSync(join(directory, name)));
}
