/**
 * The ways to write one EncryptionConfiguration, each of which has the aescbc key "key1". The unit test gives them to
 * our reader, and tests/kubernetes/encryption-configuration.test.ts to the API server's.
 */

export const SECRET: Buffer = Buffer.alloc(32, 1);

const BASE64 = SECRET.toString("base64");
const KEY = { name: "key1", secret: BASE64 };

const HEAD = "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\n";
const RESOURCES = `resources:
- resources:
  - secrets
  providers:
  - aescbc:
      keys:
      - name: key1
        secret: ${BASE64}
  - identity: {}
`;
const USUAL = HEAD + RESOURCES;

const AS_JSON = {
  kind: "EncryptionConfiguration",
  apiVersion: "apiserver.config.k8s.io/v1",
  resources: [{ resources: ["secrets"], providers: [{ aescbc: { keys: [KEY] } }, { identity: {} }] }],
};

const WITH_ANCHORS = `${HEAD}resources:
- resources: [secrets]
  providers:
  - aesgcm:
      keys:
      - &key {name: other, secret: "${BASE64}"}
- resources: [configmaps]
  providers:
  - aescbc:
      keys:
      - <<: {name: key1}
        secret: "${BASE64}"
      - *key
`;

const WITH_SHALLOW_BRACKETS = `${HEAD}resources:
- resources: [
secrets
]
  providers: [
{aescbc: {keys: [${JSON.stringify(KEY)}]}}
]
`;

function withManyAliases(): string {
  const first = RESOURCES.replace("providers:", "providers: &providers");
  const others = Array.from({ length: 150 }, (_, i) => `- {resources: [a${i}.example.com], providers: *providers}\n`);
  return HEAD + first + others.join("");
}

export const ACCEPTED_CONFIGURATIONS: Readonly<Record<string, string | Buffer>> = {
  "the usual YAML": USUAL,
  "the older kind EncryptionConfig, as of Talos and kubespray": `apiVersion: v1\nkind: EncryptionConfig\n${RESOURCES}`,
  "JSON on one line, as of k3s": JSON.stringify(AS_JSON),
  "JSON with tabs and escaped slashes": JSON.stringify(AS_JSON, null, "\t").replaceAll("/", "\\/"),
  "a template's empty lines and comments": `---\n# managed\n${USUAL.replaceAll("\n", "\n  \n")}`,
  "a document separator at the end": `${USUAL}---\n`,
  "a second document": `${USUAL}---\nkind: Other\n`,
  "Windows line endings and a byte order mark": `\ufeff${USUAL.replaceAll("\n", "\r\n")}`,
  "UTF-16": Buffer.from(`\ufeff${USUAL}`, "utf16le"),
  "a secret on several lines": USUAL.replace(BASE64, `|\n          ${BASE64.replace(/.{20}/, "$&\n          ")}`),
  "providers that are null": USUAL.replace("- identity: {}", "- {identity: {}, aesgcm: null, secretbox: ~}"),
  "anchors and merge keys": WITH_ANCHORS,
  "many aliases": withManyAliases(),
  "brackets that are not indented": WITH_SHALLOW_BRACKETS,
};
