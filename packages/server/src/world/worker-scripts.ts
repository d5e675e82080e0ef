/**
 * Finds the scripts of threads and child processes. A member starts those long after its own start, when an upgrade may have removed or
 * replaced its installation: `nvm uninstall` removes a global package along with Node.
 *
 * So the build also packs the scripts, with all that they import, into one file (build/build.js). The process keeps that file open from
 * its first thread on, and unpacks it into TMPDIR once the installation is no longer the one that it started from.
 */
import {
  existsSync,
  fstatSync,
  lstatSync,
  mkdtempSync,
  openSync,
  readSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";

/** A JSON object of texts by their file names. */
const ARCHIVE = "workers.json.gz";

interface Archive {
  readonly descriptor: number;
  unpacked: { readonly directory: string; readonly names: readonly string[] } | null;
}

/** By their URLs. They belong to the process, and stay open until it exits. */
const archives = new Map<string, Archive>();

/**
 * The script `name`, without an extension, that lies beside the module at `moduleUrl`: its source, or its compiled file. Throws an Error
 * for people if the installation is gone and the scripts cannot be unpacked.
 */
export function workerScript(name: string, moduleUrl: string): URL {
  if (moduleUrl.endsWith(".ts")) return new URL(`./${name}.ts`, moduleUrl);
  const url = new URL(`./${ARCHIVE}`, moduleUrl);
  // Unpacked scripts have no archive beside them.
  if (!archives.has(url.href) && existsSync(url))
    archives.set(url.href, { descriptor: openSync(url, "r"), unpacked: null });
  const archive = archives.get(url.href);
  if (archive === undefined || isAt(url, archive.descriptor)) return new URL(`./${name}.js`, moduleUrl);
  try {
    return pathToFileURL(join(unpackedDirectory(archive), `${name}.js`));
  } catch (cause) {
    const reason = (cause as Error).message;
    throw new Error(`the member's installation has been removed or replaced (${reason}): restart it`, { cause });
  }
}

/** Removes what was unpacked. A process that exits does so by itself; one that ends by a signal has to call this. */
export function removeUnpackedScripts(): void {
  for (const { unpacked } of archives.values()) {
    if (unpacked !== null) rmSync(unpacked.directory, { recursive: true, force: true });
  }
}

function isAt(url: URL, open: number): boolean {
  if (!existsSync(url)) return false;
  const [named, opened] = [statSync(url, { bigint: true }), fstatSync(open, { bigint: true })];
  return named.dev === opened.dev && named.ino === opened.ino;
}

function unpackedDirectory(archive: Archive): string {
  const { descriptor, unpacked } = archive;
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
