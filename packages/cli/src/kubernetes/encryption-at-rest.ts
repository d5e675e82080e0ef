/**
 * Decrypts what Kubernetes' API server has encrypted at rest, with the keys of its EncryptionConfiguration. After the
 * prefix `k8s:enc:PROVIDER:v1:KEY NAME:`, a value is:
 *
 *     aescbc      IV (16 bytes), ciphertext with PKCS #7 padding
 *     aesgcm      nonce (12), ciphertext, tag (16); the key in the store is authenticated too
 *     secretbox   nonce (24), NaCl's secretbox
 */
import { createDecipheriv } from "node:crypto";
import { readFileSync } from "node:fs";
import { xsalsa20poly1305 } from "@noble/ciphers/salsa.js";
import { fieldOf } from "@quorate/kubernetes/decoding/values";
import { nullOnError } from "@quorate/platform";
import { CommandError, EXIT } from "../command-line/command-tree.ts";
import { quoted, reasonOf } from "../command-line/go-formatting.ts";

/** Throws if the secret does not fit. `key` is the key under which the value is stored. */
type Decrypt = (secret: Uint8Array, data: Uint8Array, key: Uint8Array) => Uint8Array;

const PROVIDERS: Readonly<Record<string, Decrypt>> = {
  aescbc(secret, data) {
    const decipher = createDecipheriv(`aes-${secret.length * 8}-cbc`, secret, data.subarray(0, 16));
    return Buffer.concat([decipher.update(data.subarray(16)), decipher.final()]);
  },
  aesgcm(secret, data, key) {
    const algorithm = `aes-${secret.length * 8}-gcm` as "aes-256-gcm";
    const decipher = createDecipheriv(algorithm, secret, data.subarray(0, 12), { authTagLength: 16 });
    decipher.setAAD(key).setAuthTag(data.subarray(-16));
    return Buffer.concat([decipher.update(data.subarray(12, -16)), decipher.final()]);
  },
  secretbox: (secret, data) => xsalsa20poly1305(secret, data.subarray(0, 24)).decrypt(data.subarray(24)),
};

export interface EncryptionKey {
  /** What the values that it has encrypted begin with. */
  readonly prefix: Buffer;
  /** Returns the plaintext, or null. With aescbc, a wrong key may also return random bytes. */
  decrypt(key: Uint8Array, value: Uint8Array): Uint8Array | null;
}

/** True for the providers whose keys are in the configuration file. */
export function hasLocalKeys(provider: string): boolean {
  return Object.hasOwn(PROVIDERS, provider);
}

/** Returns the keys of all resources in an EncryptionConfiguration. Rejects with CommandError, which quotes no secret. */
export async function readEncryptionKeys(path: string): Promise<EncryptionKey[]> {
  const unusable = (why: string): CommandError =>
    new CommandError(EXIT.error, `--encryption-provider-config ${quoted(path)}: ${why}`);
  let text: string;
  try {
    text = readFileSync(path, "utf8");
  } catch (error) {
    throw unusable(reasonOf(error as NodeJS.ErrnoException));
  }
  const { parse } = await import("yaml");
  // The parser's own errors show the offending line.
  const config: unknown = nullOnError(() => parse(text, { schema: "failsafe", logLevel: "error" }));
  if (fieldOf(config, "kind") !== "EncryptionConfiguration") {
    throw unusable("it is not YAML or JSON of the kind EncryptionConfiguration");
  }
  const listAt = (parent: unknown, name: string): unknown[] => [fieldOf(parent, name) ?? []].flat();
  const entries = listAt(config, "resources").flatMap((resource) => listAt(resource, "providers"));
  return Object.entries(PROVIDERS).flatMap(([provider, decrypt]) =>
    entries
      .flatMap((entry) => listAt(fieldOf(entry, provider), "keys"))
      .map((entry): EncryptionKey => {
        const [name, base64] = [fieldOf(entry, "name"), fieldOf(entry, "secret")];
        const secret = Buffer.from(typeof base64 === "string" ? base64 : "", "base64");
        if (typeof name !== "string" || ![16, 24, 32].includes(secret.length)) {
          throw unusable(`each key of ${provider} needs a name, and a secret of 16, 24 or 32 bytes in base64`);
        }
        const prefix = Buffer.from(`k8s:enc:${provider}:v1:${name}:`);
        return {
          prefix,
          decrypt: (key, value) => nullOnError(() => decrypt(secret, value.subarray(prefix.length), key)),
        };
      }),
  );
}
