/**
 * Packs and unpacks data directories for the repository. Every file is compressed, because the first WAL segment is
 * many MiB of mostly zeros.
 */
import { mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { brotliCompressSync, brotliDecompressSync } from "node:zlib";

const SUFFIX = ".br";
/** Matches lock files and format 1's reader table, which every start recreates. */
const NOT_DATA = /(^|\/)lock[^/]*$|db-lock$|\.in-use$/;

export function packFolder(folder: string, into: string): void {
  for (const name of readdirSync(folder, { recursive: true, encoding: "utf8" })) {
    const path = join(folder, name);
    if (!statSync(path).isFile() || NOT_DATA.test(name)) continue;
    const packed = join(into, name + SUFFIX);
    mkdirSync(dirname(packed), { recursive: true });
    writeFileSync(packed, brotliCompressSync(readFileSync(path)));
  }
}

export function unpackFolder(packed: string, into: string): void {
  for (const name of readdirSync(packed, { recursive: true, encoding: "utf8" })) {
    if (!name.endsWith(SUFFIX)) continue;
    const path = join(into, name.slice(0, -SUFFIX.length));
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, brotliDecompressSync(readFileSync(join(packed, name))));
  }
}
