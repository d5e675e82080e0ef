import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { closeSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { armor, Encrypter, generateHybridIdentity, generateX25519Identity, identityToRecipient } from "age-encryption";
import * as fc from "fast-check";
import { pathOfDescriptor } from "../system/unlinked-file.ts";
import { identitiesIn, readIdentities } from "./age-identities.ts";
import { decryptCa, decryptToUnlinked, encryptCa, encryptFile } from "./encrypted-snapshot.ts";

/** The unit "binary" of fast-check would take over a second to set up. */
const codePoint = fc.integer({ min: 0, max: 0x10ffff }).map((code) => String.fromCodePoint(code));

const CHUNK_BYTES = 64 * 1024;
const TAG_BYTES = 16;
const [KEY, HYBRID_KEY, OTHER_KEY] = [
  await generateX25519Identity(),
  await generateHybridIdentity(),
  await generateX25519Identity(),
];
const RECIPIENTS = [await identityToRecipient(KEY), await identityToRecipient(HYBRID_KEY)];

const root = mkdtempSync(join(tmpdir(), "quorate-"));
after(() => rmSync(root, { recursive: true }));
const scratch = mkdtempSync(join(root, "scratch-"));

function fileWith(contents: string | Uint8Array): string {
  const path = join(root, randomBytes(8).toString("hex"));
  writeFileSync(path, contents);
  return path;
}

async function encrypted(plaintext: Buffer): Promise<Buffer> {
  const path = fileWith(plaintext);
  await encryptFile(path, `${path}.age`, RECIPIENTS);
  return readFileSync(`${path}.age`);
}

async function decrypted(ciphertext: string | Uint8Array, identities: readonly string[] = [KEY]): Promise<Buffer> {
  const descriptor = await decryptToUnlinked(fileWith(ciphertext), identities, scratch);
  try {
    assert.deepEqual(readdirSync(scratch), [], "the plaintext has no name");
    return readFileSync(pathOfDescriptor(descriptor));
  } finally {
    closeSync(descriptor);
  }
}

test("each recipient's identity decrypts a file, and no other does", async () => {
  const plaintext = randomBytes(5 * CHUNK_BYTES + 32);
  const ciphertext = await encrypted(plaintext);
  for (const key of [KEY, HYBRID_KEY]) assert.ok((await decrypted(ciphertext, [OTHER_KEY, key])).equals(plaintext));
  await assert.rejects(decrypted(ciphertext, [OTHER_KEY]), /is not encrypted to any key in --identity$/);
  await assert.rejects(decrypted(ciphertext, []), /name the file with its private key in --identity$/);
});

test("a truncated file is rejected, even if it ends at a chunk boundary", async () => {
  const ciphertext = await encrypted(randomBytes(2 * CHUNK_BYTES + 32));
  const lastAt = ciphertext.length - 32 - TAG_BYTES;
  const firstAt = lastAt - 2 * (CHUNK_BYTES + TAG_BYTES);
  for (const end of [
    25,
    100,
    firstAt - 20,
    firstAt - 16,
    firstAt,
    lastAt - CHUNK_BYTES - TAG_BYTES,
    lastAt,
    lastAt + 1,
    -1,
  ]) {
    await assert.rejects(decrypted(ciphertext.subarray(0, end)), /is truncated or corrupt: copy it again/, `${end}`);
  }
});

test("a changed or added byte is rejected with a sentence", async () => {
  const ciphertext = await encrypted(randomBytes(2000));
  const isRejected = async (at: number, mask: number): Promise<void> => {
    const changed = Buffer.concat([ciphertext], Math.max(ciphertext.length, at + 1));
    changed[at]! ^= mask;
    await assert.rejects(decrypted(changed), /is truncated or corrupt|is not encrypted to any key/);
  };
  await isRejected(ciphertext.length, 1);
  const places = fc.integer({ min: 20, max: ciphertext.length - 1 });
  await fc.assert(fc.property(places, fc.integer({ min: 1, max: 255 }), isRejected), { seed: 1, numRuns: 40 });
});

test("a file with a passphrase or armor gets the advice to use age -d", async () => {
  const encrypter = new Encrypter();
  encrypter.setPassphrase("open");
  encrypter.setScryptWorkFactor(2);
  const locked = await encrypter.encrypt(KEY);
  for (const contents of [locked, armor.encode(locked)]) {
    await assert.rejects(decrypted(contents), /decrypt it with "umask 077; age -d"/);
    assert.throws(() => readIdentities([fileWith(contents)]), /is itself encrypted, as with a passphrase/);
  }
});

test("the CA is unreadable without an identity", async () => {
  const state = { "authority.key": "the private key" };
  const payload = await encryptCa(state, RECIPIENTS);
  assert.ok(!Buffer.from(payload).includes("the private key"));
  assert.deepEqual(await decryptCa("b.db", payload, [KEY]), state);
  await assert.rejects(decryptCa("b.db", payload, [OTHER_KEY]), /original recipients.*leave out --identity$/);
});

test("identity files may have comments, CRLF, a byte order mark, UTF-16 and several keys", () => {
  const text = `\ufeff# created: 2026-12-24T18:00:00Z\r\n# public key: ${RECIPIENTS[0]}\r\n${KEY} \r\n\r\n"${HYBRID_KEY}" # spare`;
  const paths = [fileWith(text), fileWith(Buffer.from(text, "utf16le"))];
  assert.deepEqual(readIdentities(paths), [KEY, HYBRID_KEY, KEY, HYBRID_KEY]);
});

test("an unusable identity file is rejected with its cause, and without its contents", async () => {
  const causes: readonly (readonly [string, RegExp])[] = [
    [join(root, "missing"), /^cannot read the identity file \S+: no such file or directory$/],
    [root, /^cannot read the identity file/],
    [KEY, /takes the path of a file/],
    [fileWith(""), /has no private key/],
    [fileWith(`${RECIPIENTS[0]}\n`), /has no private key/],
    [fileWith(`# a\n${KEY.slice(0, -1)}`), /has a mistyped or incomplete key in line 2$/],
    [fileWith("AGE-PLUGIN-YUBIKEY-1QQQ"), /plugin key/],
    [fileWith(Buffer.alloc(2 * 1024 * 1024)), /is larger than 1 MiB/],
  ];
  for (const [path, cause] of causes) {
    assert.throws(
      () => readIdentities([path]),
      ({ message }: Error) => cause.test(message) && !message.includes(KEY.slice(20, 40)),
      `${cause}`,
    );
  }
  const isRefused = (text: string): void =>
    assert.throws(() => identitiesIn("f", text), /^\w*Error: the identity file f /);
  await fc.assert(fc.property(fc.string({ unit: codePoint }), isRefused), { seed: 1 });
});
