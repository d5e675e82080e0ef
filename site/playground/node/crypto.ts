/** Replaces the hashes of node:crypto. The browser's own are asynchronous. */
import { hmac } from "@noble/hashes/hmac.js";
import { sha1 } from "@noble/hashes/legacy.js";
import { sha256 } from "@noble/hashes/sha2.js";

const ALGORITHMS = { sha1, sha256 };
type Algorithm = "sha1" | "sha256";

interface Hash {
  update(data: string | Uint8Array): Hash;
  digest(encoding?: BufferEncoding): Buffer | string;
}

export function createHash(algorithm: Algorithm): Hash {
  return hashOf(ALGORITHMS[algorithm].create());
}

export function createHmac(algorithm: Algorithm, key: string | Uint8Array): Hash {
  return hashOf(hmac.create(ALGORITHMS[algorithm], Buffer.from(key)));
}

function hashOf(state: { update(bytes: Uint8Array): unknown; digest(): Uint8Array }): Hash {
  return {
    update(data) {
      state.update(Buffer.from(data));
      return this;
    },
    digest(encoding) {
      const bytes = Buffer.from(state.digest());
      return encoding === undefined ? bytes : bytes.toString(encoding);
    },
  };
}
