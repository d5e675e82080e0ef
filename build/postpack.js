/**
 * The root package's script `postpack`, which removes the script `prepare` from the tarball that `npm pack` has written.
 * Only a clone needs that script (prepare.js), but npm warns of it whenever the tarball is installed. npm can only pack the
 * tracked package.json as it is, and no build step may edit that file.
 */
import { createHash } from "node:crypto";
import { existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { gunzipSync, gzipSync } from "node:zlib";

const MANIFEST_ENTRY = "package/package.json";
const BLOCK_BYTES = 512;
/** The fields of a tar header, as ranges of bytes. Numbers are octal text. */
const NAME = [0, 100];
const SIZE = [124, 136];
const CHECKSUM = [148, 156];

function main({ env }) {
  const destination = env.npm_config_pack_destination ?? env.NPM_CONFIG_PACK_DESTINATION ?? ".";
  const name = `${env.npm_package_name}-${env.npm_package_version}.tgz`;
  const path = resolve(env.INIT_CWD ?? ".", destination, name);

  // `npm publish` and `npm pack --dry-run` write no file, and other package managers pass no integrity.
  if (!existsSync(path)) return;
  const packed = readFileSync(path);
  const isJustPacked = integrityOf(packed) === env.npm_package_integrity;
  if (!isJustPacked) return;

  const tarball = gzipSync(withEditedEntry(gunzipSync(packed), MANIFEST_ENTRY, withoutPrepare), { level: 9 });
  const unfinished = `${path}.${process.pid}`;
  writeFileSync(unfinished, tarball);
  renameSync(unfinished, path);

  if (env.npm_config_loglevel === "silent") return;
  process.stderr.write(
    `Removed the script "prepare" from ${name}. npm reports the checksums from before that; the file's is ${integrityOf(tarball)}\n`,
  );
}

function integrityOf(bytes) {
  return `sha512-${createHash("sha512").update(bytes).digest("base64")}`;
}

function withoutPrepare(bytes) {
  const manifest = JSON.parse(bytes.toString());
  delete manifest.scripts.prepare;
  return Buffer.from(`${JSON.stringify(manifest, null, 2)}\n`);
}

/** Returns the archive `tar` with the contents of the entry `name` passed through `edit`. Throws if it has no such entry. */
function withEditedEntry(tar, name, edit) {
  for (let offset = 0; offset < tar.length;) {
    const start = offset + BLOCK_BYTES;
    const header = tar.subarray(offset, start);
    const sizeBytes = Number.parseInt(fieldOf(header, SIZE) || "0", 8);
    const next = start + sizeBytes + paddingBytes(sizeBytes);

    if (fieldOf(header, NAME) === name) {
      const contents = edit(tar.subarray(start, start + sizeBytes));
      const entry = [resized(header, contents.length), contents, Buffer.alloc(paddingBytes(contents.length))];
      return Buffer.concat([tar.subarray(0, offset), ...entry, tar.subarray(next)]);
    }
    offset = next;
  }
  throw new Error(`the tarball has no ${name}`);
}

function resized(original, sizeBytes) {
  const header = Buffer.from(original);
  writeNumber(header, SIZE, sizeBytes);

  // The checksum is the sum of the header's bytes, with spaces in its own place.
  header.fill(" ", ...CHECKSUM);
  const checksum = header.reduce((sum, byte) => sum + byte, 0);
  writeNumber(header, CHECKSUM, checksum);
  return header;
}

function fieldOf(header, [start, end]) {
  return header.toString("utf8", start, end).split("\0")[0];
}

function writeNumber(header, [start, end], number) {
  header.write(`${number.toString(8).padStart(end - start - 1, "0")}\0`, start);
}

function paddingBytes(sizeBytes) {
  return (BLOCK_BYTES - (sizeBytes % BLOCK_BYTES)) % BLOCK_BYTES;
}

main(process);
