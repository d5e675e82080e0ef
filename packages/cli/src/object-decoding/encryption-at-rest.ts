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
import { CommandError } from "../command/errors.ts";
import { quoted, reasonOf } from "../command/go-formatting.ts";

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

/** The API server also accepts the kind's older name. */
const KINDS: readonly unknown[] = ["EncryptionConfiguration", "EncryptionConfig"];
const SECRET_SIZES_BYTES: readonly number[] = [16, 24, 32];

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

/**
 * Returns the keys of all resources in an EncryptionConfiguration. It checks only what decryption needs. Rejects with
 * CommandError, which quotes no secret.
 */
export async function readEncryptionKeys(path: string): Promise<EncryptionKey[]> {
  const config = await readConfiguration(path);
  const providers = listAt(config, "resources").flatMap((resource) => listAt(resource, "providers"));

  return Object.keys(PROVIDERS).flatMap((provider) => {
    const entries = providers.flatMap((each) => listAt(fieldOf(each, provider), "keys"));
    return entries.map((entry) => keyOf(provider, entry, path));
  });
}

async function readConfiguration(path: string): Promise<unknown> {
  let bytes: Buffer;
  try {
    bytes = readFileSync(path);
  } catch (error) {
    throw unusable(path, reasonOf(error as NodeJS.ErrnoException));
  }

  const { readYaml } = await import("@quorate/host/config/yaml");
  // The parser's own errors may quote a secret.
  const config = nullOnError(() => readYaml(bytes));
  if (!KINDS.includes(fieldOf(config, "kind"))) {
    throw unusable(path, "it is not YAML or JSON of the kind EncryptionConfiguration");
  }
  return config;
}

function keyOf(provider: string, entry: unknown, path: string): EncryptionKey {
  const name = fieldOf(entry, "name");
  const base64 = fieldOf(entry, "secret");
  const secret = Buffer.from(typeof base64 === "string" ? base64 : "", "base64");
  if (typeof name !== "string" || !SECRET_SIZES_BYTES.includes(secret.length)) {
    throw unusable(path, `each key of ${provider} needs a name, and a secret of 16, 24 or 32 bytes in base64`);
  }

  const prefix = Buffer.from(`k8s:enc:${provider}:v1:${name}:`);
  const decrypt = PROVIDERS[provider]!;
  return {
    prefix,
    decrypt: (key, value) => nullOnError(() => decrypt(secret, value.subarray(prefix.length), key)),
  };
}

function listAt(parent: unknown, name: string): unknown[] {
  return [fieldOf(parent, name) ?? []].flat();
}

function unusable(path: string, why: string): CommandError {
  return new CommandError(`--encryption-provider-config ${quoted(path)}: ${why}`);
}
