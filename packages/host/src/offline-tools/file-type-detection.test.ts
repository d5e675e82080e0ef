import assert from "node:assert/strict";
import { test } from "node:test";
import { property } from "@quorate/platform/testing";
import { foreignFormatOf } from "./file-type-detection.ts";

const DATABASE = `${"\0".repeat(8)}\x04${"\0".repeat(7)}\xed\xda\x0c\xed\x02\0\0\0`.padEnd(1024, "\0");
const formatOf = (head: string): string | null => foreignFormatOf(Buffer.from(head, "latin1"));

const HEADS: readonly (readonly [string, string])[] = [
  ["a tar archive", `${"s.db".padEnd(257, "\0")}ustar  \0`],
  ["a zip archive", "PK\x03\x04\x14\0"],
  ["a 7z archive", "7z\xbc\xaf\x27\x1c\0\x04"],
  ["compressed with zstd", "\x28\xb5\x2f\xfd\x64"],
  ["compressed with xz", "\xfd7zXZ\0\0\x04"],
  ["compressed with bzip2", "BZh91AY&SY"],
  ["compressed with lz4", "\x04\x22\x4d\x18\x64"],
  ["encrypted with age", "age-encryption.org/v1\n-> X25519 "],
  ["encrypted with age", "-----BEGIN AGE ENCRYPTED FILE-----\n"],
  ["encrypted with OpenPGP", "\x8c\x0d\x04\x09\x03"],
  ["encrypted with OpenPGP", "\x85\x01\x8c\x03"],
  ["encrypted with OpenPGP", "\xc1\xc0\x4c\x03"],
  ["encrypted with OpenPGP", "-----BEGIN PGP MESSAGE-----\r\n"],
  ["encrypted with OpenSSL", "Salted__12345678"],
  ["an HTML page", "\xef\xbb\xbf\n<!DOCTYPE HTML>\n<title>404"],
  ["an XML document", '<?xml version="1.0"?><Error><Code>AccessDenied'],
  ["an XML document", "<Error><Code>NoSuchKey"],
  ["JSON", '{"message":"Not Found"}'],
  ["a pointer of Git LFS", "version https://git-lfs.github.com/spec/v1\n"],
  ["encoded as base64", btoa(DATABASE).replace(/.{76}/g, "$&\r\n")],
  ["encoded as base64", btoa("\x1f\x8b\x08".padEnd(60, "x"))],
];

test("archives, encrypted files and error pages are identified by their first bytes", () => {
  for (const [name, head] of HEADS)
    assert.match(formatOf(head) ?? "", new RegExp(`^is ${name}, not a plain snapshot: `));
});

test("neither a database nor an unknown file is misidentified as another format", () => {
  for (const head of [DATABASE, `PK\x03\x04${DATABASE.slice(4)}`, "", "\0".repeat(99), "words ".repeat(99)]) {
    assert.equal(formatOf(head), null);
  }
});

property("a database with one changed byte stays a corrupt database", (round) => {
  for (const chance of round.cases(500)) {
    const head = Buffer.from(DATABASE, "latin1");
    head[chance.below(300)] = chance.below(256);
    assert.equal(foreignFormatOf(head), null);
  }
});
