import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { storedSecret, withAesCbc } from "@quorate/kubernetes/decoding/testing/stored-objects";
import { readFlags } from "../command/parser.ts";
import { type Decoder, decoderOf } from "./object-decoder.ts";
import { ENCRYPTION_FLAG } from "./object-flags.ts";
import { ACCEPTED_CONFIGURATIONS, SECRET } from "./testing/encryption-configurations.ts";

/** What kube-apiserver 1.34 has stored with each provider, whose key "key1" was 32 times the byte `fill`. */
const STORED = [
  {
    provider: "aescbc",
    fill: 1,
    kind: "PodTemplate",
    key: "/registry/podtemplates/default/a",
    base64:
      "azhzOmVuYzphZXNjYmM6djE6a2V5MTqQifhNBGBIyIJHervwGe35d7oMFRl2num3+SfnlqLAS8bUqQ/QF3xlgA2bY4BIkfrize/0RUa8f1ergZuB/Kqt9RoCbG3M23VruQ7p/Pfu+MHhc+DM5Z1awAL6zLgC4ksJSft6ZWjgsPSqexZuQAbEUCTwhbQHmDNMASWK/k1ZsJcyrOrD1UvhgVaTYlPDOEvDRSVG9bjHv8EwODiPC2IpRCUaJRDCaC7tUdlXJOrMA2FRnxKGzvRmqCzDHZ0BwbcKb9KA2PDi4vCZBmbRtV0fnJOu0xETtLXYf3Otsd1IG+1Qpw0puyuO3U+KVscTtgwV0vs/9ygwGFj3xFeYFK36RJn/5OYgFEZrqHkI/+NgIXLca1qTiV//FgvOHnwK9iE/c37H+sQFj/kI77s3tpNRtvGlnvHEjoQbqFV22wPBkLHrlldqkZAPYpIxUjJiT1uRg6X3xQ8oSIrTgayczNfsp/8rDpdDuf/aeJpzHvpBxomikt6dUS3Kzj0/hkOdVoy0c5MLOP+3yWH0mOo55ZuhMiPXmANPxWIFNvX9/JvPTSJkSC2OvimXCPZ7uqHd2suTm1gESl9jnwTZBeXggUZSvT+UK4v5gVQjpJtKoqDzSupLUrrCS0JHEmJAkAZyXlEoVhr1+Axwy9dS3N4JwLltr2WGpIkgma2NYfpD/jUzw9g7mtFNFCBRRTgBStV0evVivgJDzUBcOY9CDpekIrpg99IPZyCWrh70g11ThdxI1tnE7X4l8586tgkI9pHAowuZ8h7xjppaD58K6NSZc1c979JJh78ZtWKAnFakrwLRFgZb8aYO5XgnaUc5ndRytisvoafKvMZn4JS57fVhl147",
  },
  {
    provider: "aesgcm",
    fill: 2,
    kind: "LimitRange",
    key: "/registry/limitranges/default/a",
    base64:
      "azhzOmVuYzphZXNnY206djE6a2V5MTofCggfKH6YsaQG8g5zkEbBJIOYQ6D188MNWk/Cu8a/2XHwIdXjlDesevecXnyrqsBrhzB/wq5DXm8y5vjaIvBM8I7qZ2GwX+UZiB9n7CpPQvMBnrBjs806OX7V0BEtuAO50KgzbHNnCJhIAEq+ZwDYt8Z5DBWvy7fJ6ER7nI1iGg==",
  },
  {
    provider: "secretbox",
    fill: 3,
    kind: "ResourceQuota",
    key: "/registry/resourcequotas/default/a",
    base64:
      "azhzOmVuYzpzZWNyZXRib3g6djE6a2V5MTq2nqA3Hqa0tFq1h2VGinzHE9pGvnc8eDShtAl2/N6QK87ss2XvL5U3P7+kUVrWyfx2vvj+wcimvMCrduwdYqE27uhGWIlxR04zXaeRlhPjt4w02ZUaq6EWNu25Xu1S7t5EhFzCJP5H1athEYL6SHf1IDH2DrSqsxPZFDaOY9RnHD9b9IMksC5t/edJDuSdIDHa",
  },
] as const;

const directory = mkdtempSync(join(tmpdir(), "quorate-encryption-"));
after(() => rmSync(directory, { recursive: true }));
const file = join(directory, "encryption.yaml");

function decoderWith(text: string | Buffer): Promise<Decoder> {
  writeFileSync(file, text);
  return decoderOf(readFlags([ENCRYPTION_FLAG], [`--${ENCRYPTION_FLAG.name}=${file}`]));
}

/** A configuration with a resource for each of the keys. */
function configOf(provider: string, name: string, ...fills: readonly number[]): string {
  const resources = fills.map((fill) => {
    const key = `{name: ${name}, secret: ${Buffer.alloc(32, fill).toString("base64")}}`;
    return `- providers:\n  - identity: {}\n  - ${provider}: {keys: [${key}]}\n`;
  });
  return `kind: EncryptionConfiguration\nresources:\n${resources.join("")}`;
}

for (const { provider, fill, kind, key, base64 } of STORED) {
  test(`what the API server has encrypted with ${provider} is decrypted by its key, and by no other`, async () => {
    const value = Buffer.from(base64, "base64");
    const outcome = async (config: string, bytes: Uint8Array = value): Promise<unknown> => {
      const decoded = (await decoderWith(config))(Buffer.from(key), bytes);
      return decoded.kind === "object" ? decoded.object.kind : decoded.kind === "encrypted" && decoded.why;
    };
    assert.equal(await outcome(configOf(provider, "key1", 9, fill)), kind);
    assert.match(`${await outcome(configOf(provider, "key1", 9))}`, /does not decrypt it$/);
    assert.match(`${await outcome(configOf(provider, "key1", fill), value.subarray(0, 40))}`, /does not decrypt it$/);
    assert.match(`${await outcome(configOf(provider, "key2", fill))}`, /has no such key$/);
  });
}

for (const [form, text] of Object.entries(ACCEPTED_CONFIGURATIONS)) {
  test(`a configuration that the API server accepts is read: ${form}`, async () => {
    const decode = await decoderWith(text);
    const value = withAesCbc("key1", SECRET, storedSecret("hunter2"));
    assert.equal(decode(Buffer.from("/registry/secrets/shop/db"), value).kind, "object");
  });
}

test("a value of a KMS is said to be beyond Quorate", async () => {
  const decoded = (await decoderWith(configOf("kms", "vault", 1)))(
    Buffer.from("a"),
    Buffer.from("k8s:enc:kms:v2:vault:x"),
  );
  assert.ok(decoded.kind === "encrypted");
  assert.match(decoded.why, /provider kms; Quorate cannot decrypt that/);
});

test("an unusable configuration is rejected without showing its secrets", async () => {
  const message = (why: string) => ({ message: `--encryption-provider-config "${file}": ${why}` });
  const notOne = message("it is not YAML or JSON of the kind EncryptionConfiguration");
  await assert.rejects(decoderWith("kind: EncryptionConfiguration\nsecret: [hunter2"), notOne);
  await assert.rejects(decoderWith("kind: Pod"), notOne);
  const short = configOf("aescbc", "key1", 1).replace("AQEB", "");
  await assert.rejects(
    decoderWith(short),
    message("each key of aescbc needs a name, and a secret of 16, 24 or 32 bytes in base64"),
  );
  rmSync(file);
  await assert.rejects(decoderOf(readFlags([ENCRYPTION_FLAG], [`--${ENCRYPTION_FLAG.name}=${file}`])), /no such file/);
});
