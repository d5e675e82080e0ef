/**
 * Validates the keys of the age format (https://age-encryption.org/v1). A recipient is a public key, and an identity is
 * a private key. Both are written in Bech32. The checksum is verified here, so that a member rejects a mistyped
 * recipient at startup without loading the library. No message quotes a key, because a private key may be given by
 * mistake.
 */
import { mixesKeyKinds } from "@quorate/health";
import { ConfigError } from "./settings.ts";

/**
 * The number of Bech32 data characters, checksum included, for each prefix: X25519 keys and post-quantum hybrid keys.
 */
const RECIPIENT_LENGTHS: Readonly<Record<string, number>> = { age: 58, age1pq: 1952 };
const IDENTITY_LENGTHS: Readonly<Record<string, number>> = { "age-secret-key-": 58, "age-secret-key-pq-": 58 };

export const RECIPIENTS_MAX = 16;

/** True if `text` seems to contain an age identity, a plugin's identity, or a private key in PEM. */
export function hasPrivateKey(text: string): boolean {
  return /AGE-SECRET-KEY-|AGE-PLUGIN-|PRIVATE KEY-/i.test(text);
}

/** True if `text` is exactly one X25519 or post-quantum identity. */
export function isIdentity(text: string): boolean {
  return text === text.toUpperCase() && isBech32(text.toLowerCase(), IDENTITY_LENGTHS);
}

/**
 * Parses the value of --backup-encrypt-to into distinct recipients. They are separated by commas or whitespace, and may
 * be quoted. Comments are skipped, so the contents of a recipients file are valid too. Throws {@link ConfigError},
 * also for a mix of post-quantum and classic recipients, which `age` rejects too.
 */
export function parseRecipients(text: string): string[] {
  if (hasPrivateKey(text)) {
    throw new ConfigError(
      '--backup-encrypt-to was given a private key, which does not belong on a member: give the public key that "age-keygen -y FILE" prints',
    );
  }
  const words = text
    .replace(/#.*/g, "")
    .split(/[\s,"'[\]\u200b\u2018\u2019\u201c\u201d]+/)
    .filter((word) => word !== "");
  if (words.length === 0) {
    throw new ConfigError(
      "--backup-encrypt-to is empty: give an age public key, or leave the flag out for unencrypted backups",
    );
  }
  for (const [i, word] of words.entries()) {
    if (isBech32(word, RECIPIENT_LENGTHS)) continue;
    const which = words.length === 1 ? "the recipient" : `recipient ${i + 1}`;
    throw new ConfigError(`--backup-encrypt-to: ${which} ${problemOf(word)}`);
  }
  const recipients = [...new Set(words)];
  if (recipients.length > RECIPIENTS_MAX) {
    throw new ConfigError(`--backup-encrypt-to takes at most ${RECIPIENTS_MAX} recipients`);
  }
  // Every recipient's stanza wraps the same file key, so a file is only as strong as its weakest recipient.
  if (mixesKeyKinds(recipients)) {
    throw new ConfigError(
      "--backup-encrypt-to cannot mix post-quantum (age1pq1...) and classic recipients, or the backups would be vulnerable to quantum computers: give keys of one kind",
    );
  }
  return recipients;
}

function problemOf(word: string): string {
  if (word.startsWith("ssh-")) return 'is an SSH key, which is not supported: create a key with "age-keygen"';
  if (/^age1(?!pq1)[a-z-]+1[^1]{50}/.test(word))
    return 'belongs to an age plugin, which is not supported: create a key with "age-keygen"';
  if (/^age1/i.test(word)) return "is mistyped or incomplete: its checksum or length is wrong";
  return 'is not an age public key: give the text that begins with age1, as "age-keygen -y FILE" prints it';
}

const ALPHABET = "qpzry9x8gf2tvdw0s3jn54khce6mua7l";
const GENERATOR: readonly number[] = [0x3b6a57b2, 0x26508e6d, 0x1ea119fa, 0x3d4233dd, 0x2a1462b3];

/** True if the lowercase `text` has one of the prefixes, that prefix's length, and a valid checksum (BIP 173). */
function isBech32(text: string, lengths: Readonly<Record<string, number>>): boolean {
  const separator = text.lastIndexOf("1");
  const prefix = text.slice(0, Math.max(0, separator));
  if (lengths[prefix] !== text.length - separator - 1) return false;
  const data = [...text.slice(separator + 1)].map((character) => ALPHABET.indexOf(character));
  if (data.includes(-1)) return false;
  const codes = [...Buffer.from(prefix)];
  let checksum = 1;
  for (const value of [...codes.map((code) => code >> 5), 0, ...codes.map((code) => code & 31), ...data]) {
    const top = checksum >> 25;
    checksum = ((checksum & 0x1ffffff) << 5) ^ value;
    for (const [bit, term] of GENERATOR.entries()) if ((top >> bit) & 1) checksum ^= term;
  }
  return checksum === 1;
}
