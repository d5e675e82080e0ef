/** Reads the files that --identity names: age private keys, one per line, as `age-keygen` writes them. */

import { closeSync, openSync, readSync } from "node:fs";
import { homedir } from "node:os";
import { RefusedError } from "@quorate/lifecycle/disaster-recovery/refused-error";
import { decodeText } from "@quorate/platform/text-decoding";
import { hasPrivateKey, isIdentity } from "../config/age-keys.ts";
import { FileError } from "./errors.ts";
import { isAge } from "./file-type-detection.ts";

const FILE_BYTES_MAX = 1024 * 1024;
const IDENTITIES_MAX = 256;

/**
 * Returns the identities in the files, each of which may be a pipe and may begin with `~/`.
 * @throws RefusedError with one sentence, which never quotes a key or a line of a file.
 */
export function readIdentities(paths: readonly string[]): string[] {
  const identities = paths.flatMap((path) => identitiesIn(path, readText(path)));
  if (identities.length > IDENTITIES_MAX) throw new RefusedError(`--identity takes at most ${IDENTITIES_MAX} keys`);
  return identities;
}

/** Parses the text of the identity file `path`. Throws like {@link readIdentities}. */
export function identitiesIn(path: string, text: string): string[] {
  const refuse = (problem: string): never => {
    throw new RefusedError(`the identity file ${path} ${problem}`);
  };
  if (isAge(Buffer.from(text))) {
    refuse("is itself encrypted, as with a passphrase: in bash or zsh, pass it as --identity <(age -d FILE)");
  }
  if (/PRIVATE KEY-|^\s*AGE-PLUGIN-/m.test(text)) {
    refuse(
      'has an SSH, TLS or plugin key, which is not supported: decrypt the backup with "umask 077; age -d", and name the result',
    );
  }
  const identities = text.split(/\r\n?|\n/).flatMap((line, i) => {
    const word = line.replace(/#.*/s, "").replace(/^[\s"']+|[\s"']+$/g, "");
    if (word === "") return [];
    if (isIdentity(word.toUpperCase())) return word.toUpperCase();
    if (/^(public key: *)?age1/i.test(word)) return [];
    return refuse(
      `has ${hasPrivateKey(word) ? "a mistyped or incomplete key" : "something other than an age key"} in line ${i + 1}`,
    );
  });
  return identities.length > 0
    ? identities
    : refuse("has no private key, which is a line that begins with AGE-SECRET-KEY-");
}

/** Reads a file in UTF-8, or in the UTF-16 that Windows PowerShell writes. */
function readText(path: string): string {
  if (/AGE-SECRET-KEY-(PQ-)?1\w{20}/i.test(path))
    throw new RefusedError("--identity takes the path of a file, and not the private key itself");
  if (path === "") throw new RefusedError("--identity is empty");
  const bytes = Buffer.alloc(FILE_BYTES_MAX + 1);
  let sizeBytes = 0;
  try {
    const descriptor = openSync(path.startsWith("~/") ? homedir() + path.slice(1) : path, "r");
    try {
      for (let readBytes = -1; readBytes !== 0 && sizeBytes < bytes.length; sizeBytes += readBytes) {
        readBytes = readSync(descriptor, bytes, sizeBytes, bytes.length - sizeBytes, null);
      }
    } finally {
      closeSync(descriptor);
    }
  } catch (error) {
    throw new RefusedError(new FileError("cannot read the identity file", path, error).message, { cause: error });
  }
  if (sizeBytes > FILE_BYTES_MAX)
    throw new RefusedError(`the identity file ${path} is larger than 1 MiB, so it is another kind of file`);
  return decodeText(bytes.subarray(0, sizeBytes));
}
