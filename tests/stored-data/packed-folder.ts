/**
 * A data folder as the repository keeps it: the same tree with every file compressed, because the log's first segment is
 * many MiB of which nearly everything is zeros.
 */
import { mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { brotliCompressSync, brotliDecompressSync } from "node:zlib";

const SUFFIX = ".br";
/** Locks, and the table of readers of format 1: every start makes them anew. */
const NOT_DATA = /(^|\/)lock[^/]*$|db-lock$/;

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
