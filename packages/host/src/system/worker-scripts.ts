/**
 * Locates the scripts of worker threads and child processes. A member may start them long after its own start, when an
 * upgrade may have removed or replaced its installation: `nvm uninstall` removes global packages along with Node.
 *
 * Guarantees, which tests/removed-installation.test.ts checks: a process runs only workers of its own build. A worker of
 * another build might misread its messages or the database.
 *
 * The names of the compiled scripts, and of all files that they import, therefore contain a hash of the workers' code
 * (build/build.js). The build also packs the scripts into an archive with that hash in its name. The process keeps the
 * archive open from startup, and unpacks it into TMPDIR if a script is missing.
 */
import { existsSync, fstatSync, lstatSync, mkdtempSync, openSync, readSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";

/**
 * The hash of the code of all worker scripts. The build defines this constant. It is "" in the fallback copies of the
 * workers, which the build packs into an archive.
 */
declare const WORKERS_HASH: string;

/**
 * The hash in the file names of worker scripts. It is "" where script names have no hash: when running from the
 * sources, and in the fallback copies of the scripts that are unpacked from an archive.
 */
const HASH: string = typeof WORKERS_HASH === "string" ? WORKERS_HASH : "";

interface Archive {
  /**
   * The open file descriptor of the archive with fallback copies of the worker scripts, or the error from opening it.
   * That error is thrown only if a script is missing. The archive is a compressed JSON object that maps file names to
   * contents.
   */
  readonly descriptor: number | Error;
  unpacked: { readonly directory: string; readonly names: readonly string[] } | null;
}

/**
 * The archive with fallback copies of the worker scripts, in case an upgrade removes the installed ones. It stays open
 * until the process, or the thread of an embedded member, exits.
 */
const archive: Archive | null = HASH === "" ? null : { descriptor: openArchive(), unpacked: null };

/**
 * Returns the URL of the script `name` (without extension) in the directory of `moduleUrl`, as source or compiled file.
 * Throws an Error for the user if the installation is gone and the scripts cannot be unpacked.
 */
export function workerScript(name: string, moduleUrl: string): URL {
  if (archive === null) return new URL(`./${name}.${moduleUrl.endsWith(".ts") ? "ts" : "js"}`, moduleUrl);
  const installed = new URL(`./${name}-${HASH}.js`, moduleUrl);
  // A script that cannot be seen cannot be run either, so it is unpacked.
  if (existsSync(installed)) return installed;
  try {
    return pathToFileURL(join(unpackedDirectory(archive), `${name}.js`));
  } catch (cause) {
    const reason = (cause as Error).message;
    throw new Error(`the member's installation has been removed or replaced (${reason}): restart it`, { cause });
  }
}

/**
 * Removes the fallback copies of the worker scripts that were unpacked into TMPDIR. This runs automatically at a normal
 * exit; call it before exiting by a signal.
 */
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

/**
 * True if the unpacked directory is complete and owned by this user. A TMPDIR cleaner may have removed it, and another
 * user could have recreated it.
 */
function isIntact(directory: string, names: readonly string[]): boolean {
  const status = lstatSync(directory, { throwIfNoEntry: false });
  const isOurs = status?.isDirectory() === true && status.uid === (process.geteuid?.() ?? status.uid);
  return isOurs && names.every((name) => existsSync(join(directory, name)));
}
