/** Decodes Kubernetes' objects for the commands, decrypting them if --encryption-provider-config is given. */

import type { KeyValue } from "@quorate/api/messages";
import { checkMemory } from "@quorate/host/system/memory-check";
import { type Decoded, decodeObject } from "@quorate/kubernetes/decoding/decode-object";
import { yamlOf } from "@quorate/kubernetes/decoding/yaml";
import type { FlagValues } from "../command/flags.ts";
import { bytesJson } from "../session/output-format.ts";
import { hasLocalKeys, readEncryptionKeys } from "./encryption-at-rest.ts";
import { ENCRYPTION_FLAG } from "./object-flags.ts";

/** Like `decodeObject`. If the result is still "encrypted", its `why` also says what the user can do. */
export type Decoder = (key: Uint8Array, value: Uint8Array, modRevision?: number) => Decoded;

/** Returns the decoder for a command with ENCRYPTION_FLAG. Rejects with CommandError if the file is unusable. */
export async function decoderOf({ values }: { readonly values: FlagValues }): Promise<Decoder> {
  const { name } = ENCRYPTION_FLAG;
  const keys = values.isSet(name) ? await readEncryptionKeys(values.text(name)) : null;
  return (key, value, modRevision) => {
    // A plan decodes and keeps any number of objects without returning to the event loop.
    checkMemory();

    const stored = decodeObject(key, value, modRevision);
    if (stored.kind !== "encrypted") return stored;
    // The keys of different resources often have the same name.
    const named = keys?.filter(({ prefix }) => prefix.equals(value.subarray(0, prefix.length))) ?? [];
    for (const { decrypt } of named) {
      const decoded = decodeObject(key, decrypt(key, value) ?? new Uint8Array(), modRevision);
      if (decoded.kind === "object" || (decoded.kind === "unknown" && decoded.partial !== undefined)) return decoded;
    }
    const still = (advice: string): Decoded => ({ ...stored, why: `${stored.why}; ${advice}` });
    if (!hasLocalKeys(stored.provider))
      return still("Quorate cannot decrypt that, only an API server with that provider");
    if (keys === null) return still(`name the API server's EncryptionConfiguration with --${name}`);
    if (named.length === 0) return still(`the file of --${name} has no such key`);
    return still(`the key of that name in the file of --${name} does not decrypt it`);
  };
}

/** Returns what `-w yaml` shows for any value: the object, or else the key, the value and why it is no object. */
export function documentOf({ key, value, modRevision }: Omit<KeyValue, "version">, decode: Decoder): object {
  const decoded = decode(key, value, modRevision);
  if (decoded.kind === "object") return decoded.object;
  const named = bytesJson("key", key);
  if (decoded.kind === "other") return { ...named, ...bytesJson("value", value) };
  const isPartial = decoded.kind === "unknown" && decoded.partial !== undefined;
  return {
    ...named,
    [decoded.kind]: decoded.why,
    ...(isPartial ? { value: decoded.partial } : bytesJson("value", value)),
  };
}

/** Prints records as a stream of YAML documents. Rejects like {@link decoderOf}. */
export async function printYaml(
  values: FlagValues,
  batches: Iterable<readonly KeyValue[]>,
  out: (bytes: Uint8Array) => void,
): Promise<void> {
  const decode = await decoderOf({ values });
  let separator = "";

  for (const records of batches) {
    for (const record of records) {
      const document = values.isTrue("keys-only") ? bytesJson("key", record.key) : documentOf(record, decode);
      out(Buffer.from(separator + yamlOf(document)));
      separator = "---\n";
    }
  }
}
