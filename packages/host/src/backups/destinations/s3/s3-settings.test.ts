/**
 * Tests environment variables and profiles in the forms that users save them. tests/s3.test.ts covers the credential
 * sources that read `process.env`.
 */
import assert from "node:assert/strict";
import dns from "node:dns";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { property } from "@quorate/platform/testing";
import { cleanValue } from "../../../system/clean-value.ts";
import { FakeS3 } from "../../../testing/fake-s3.ts";
import { openDestination } from "../../index.ts";
import { settingsOf } from "./s3-settings.ts";

const KEYS = { AWS_ACCESS_KEY_ID: "the-id", AWS_SECRET_ACCESS_KEY: "the-secret" };
const SAVED: readonly ((value: string) => string)[] = [
  (value) => `${value}\n`,
  (value) => `${value}\r\n`,
  (value) => `\uFEFF${value}`,
  (value) => `"${value}"`,
  (value) => `\uFEFF '${value}' \r\n`,
];

/** A home directory with these files in .aws. */
function home(t: TestContext, files: Readonly<Record<string, string | Buffer>>): string {
  const HOME = mkdtempSync(join(tmpdir(), "quorate-"));
  t.after(() => rmSync(HOME, { recursive: true }));
  mkdirSync(join(HOME, ".aws"));
  for (const [name, text] of Object.entries(files)) writeFileSync(join(HOME, ".aws", name), text);
  return HOME;
}

property("a value is found inside whatever it was saved with", (round) => {
  for (const chance of round.cases(200)) {
    const value = chance.bytes(1 + chance.below(40)).toString("base64");
    assert.equal(cleanValue(value), value);
    for (const save of SAVED) assert.equal(cleanValue(save(value)), value);
  }
});

test("environment variables from a Secret or an env file are cleaned before use", async (t) => {
  const s3 = await FakeS3.start(t);
  const clean = { ...KEYS, AWS_SESSION_TOKEN: "the-token", AWS_REGION: "my_region", AWS_ENDPOINT_URL: s3.endpoint };
  for (const save of SAVED) {
    const environment = Object.fromEntries(Object.entries(clean).map(([name, value]) => [name, save(value)]));
    await (await openDestination("s3://vault", environment)).list();
    const { headers } = s3.calls.at(-1)!.request;
    assert.match(
      headers.authorization!,
      /Credential=the-id\/\d+\/my_region\/s3\/.*SignedHeaders=\S*x-amz-security-token/,
    );
    assert.equal(headers["x-amz-security-token"], "the-token");
  }
});

test("invalid keys are rejected with the name of their environment variable", async () => {
  const rows = [
    [{ AWS_SECRET_ACCESS_KEY: "\n" }, "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are not both set"],
    [
      { AWS_SESSION_TOKEN: "wrapped\nbase64" },
      "AWS_SESSION_TOKEN has a line break or another control character inside",
    ],
    [
      { AWS_ACCESS_KEY_ID: "“the-id”" },
      "AWS_ACCESS_KEY_ID has a character that is not ASCII, such as a typographic quote",
    ],
  ] as const;
  for (const [wrong, message] of rows)
    await assert.rejects(openDestination("s3://vault", { ...KEYS, ...wrong }), { message });
});

test("addressing is virtual-hosted for AWS and path-style for other servers, unless configured otherwise", async () => {
  const addressOf = async (bucket: string, variables: Record<string, string> = {}): Promise<unknown> => {
    const { endpoint, isPathStyle } = await settingsOf(bucket, { ...KEYS, ...variables });
    return [endpoint, isPathStyle];
  };
  assert.deepEqual(await addressOf("vault"), [undefined, false]);
  assert.deepEqual(await addressOf("a.b"), [undefined, true]);
  assert.deepEqual(await addressOf("vault", { AWS_S3_ADDRESSING_STYLE: "Path" }), [undefined, true]);
  const both = { AWS_ENDPOINT_URL: "http://all", AWS_ENDPOINT_URL_S3: "https://s3:9000/" };
  assert.deepEqual(await addressOf("vault", both), ["https://s3:9000", true]);
  for (const AWS_ENDPOINT_URL of ["s3:9000", "http://me:secret@s3"]) {
    await assert.rejects(addressOf("vault", { AWS_ENDPOINT_URL }), /^Error: AWS_ENDPOINT_URL has to be http/);
  }
  const virtual = { AWS_S3_ADDRESSING_STYLE: "virtual" };
  await assert.rejects(addressOf("vault", { AWS_S3_ADDRESSING_STYLE: "host" }), /virtual, path or auto/);
  await assert.rejects(addressOf("vault", { ...virtual, AWS_ENDPOINT_URL: "http://[::1]:9" }), /not an IP address/);
  await assert.rejects(addressOf("a.b", { ...virtual, ...both }), /without dots/);
});

test("requests go to the endpoint's path, or to the bucket's own host", async (t) => {
  const s3 = await FakeS3.start(t);
  const { lookup } = dns;
  t.mock.method(dns, "lookup", (_name: string, ...rest: [dns.LookupOptions, () => void]) =>
    lookup("127.0.0.1", ...rest),
  );
  const AWS_ENDPOINT_URL = s3.endpoint.replace("127.0.0.1", "localhost");
  await (await openDestination("s3://vault", { ...KEYS, AWS_ENDPOINT_URL: `${AWS_ENDPOINT_URL}/storage/` })).remove(
    "x",
  );
  await (await openDestination("s3://vault", { ...KEYS, AWS_ENDPOINT_URL, AWS_S3_ADDRESSING_STYLE: "virtual" })).remove(
    "x",
  );
  assert.deepEqual(
    s3.calls.map(({ url }) => url.hostname + url.pathname),
    ["localhost/storage/vault/x", "vault.localhost/x"],
  );
});

test("a profile supplies the keys and the endpoint, even with Windows encoding and quotes", async (t) => {
  const s3 = await FakeS3.start(t);
  const credentials = `\uFEFF[backup]\r\naws_access_key_id = "profile-id"\r\naws_secret_access_key='x' \r\n`;
  const config = `\uFEFF[profile backup]\r\nregion = eu-west-1\r\nendpoint_url = "${s3.endpoint}"\r\n`;
  for (const encoding of ["utf8", "utf16le"] as const) {
    const HOME = home(t, { credentials: Buffer.from(credentials, encoding), config: Buffer.from(config, encoding) });
    await (await openDestination("s3://vault", { HOME, AWS_PROFILE: "backup\n" })).list();
    assert.match(s3.calls.at(-1)!.request.headers.authorization!, /Credential=profile-id\/\d+\/eu-west-1\//);
  }
});

test("keys in environment variables override a profile, whose settings then apply only if it is named explicitly", async (t) => {
  const s3 = await FakeS3.start(t);
  const settings = "region = eu-west-1\nservices = own\ns3 =\n  addressing_style = virtual";
  const HOME = home(t, {
    credentials: "[default]\naws_access_key_id = profile-id\naws_secret_access_key = x\n",
    config: `[default]\n${settings}\n[services own]\ns3 =\n  endpoint_url = https://s3.example.com\n`,
  });
  const { region, endpoint, isPathStyle } = await settingsOf("vault", { ...KEYS, HOME, AWS_PROFILE: "default" });
  assert.deepEqual([region, endpoint, isPathStyle], ["eu-west-1", "https://s3.example.com", false]);
  const unnamed = await settingsOf("vault", { ...KEYS, HOME });
  assert.deepEqual([unnamed.region, unnamed.endpoint], ["us-east-1", undefined]);
  const more = { AWS_PROFILE: "default", AWS_ENDPOINT_URL: s3.endpoint, AWS_S3_ADDRESSING_STYLE: "path" };
  await (await openDestination("s3://vault", { ...KEYS, HOME, ...more })).list();
  assert.deepEqual(s3.signers, ["the-id"]);
});

test("a rotated credentials file is reread when the server reports an expired token", async (t) => {
  const s3 = await FakeS3.start(t);
  const keys = (id: string): string =>
    `[default]\naws_access_key_id=${id}\naws_secret_access_key=x\naws_session_token=y`;
  const HOME = home(t, { credentials: keys("old") });
  const destination = await openDestination("s3://vault", { HOME, AWS_ENDPOINT_URL: s3.endpoint });
  writeFileSync(join(HOME, ".aws/credentials"), keys("new"));
  s3.faults.ListObjectsV2 = (call) => (s3.signers.at(-1) === "old" ? call.refuse(400, "ExpiredToken") : call.serve());
  await destination.list();
  assert.deepEqual(s3.signers, ["old", "new"]);
});

test("without credentials, the error lists the sources that were tried", async (t) => {
  const HOME = home(t, {});
  const environment = { HOME, AWS_EC2_METADATA_DISABLED: "true", AWS_SHARED_CREDENTIALS_FILE: join(HOME, "gone") };
  await assert.rejects(
    openDestination("s3://vault", environment),
    /there are no credentials: .*\(AWS_EC2_METADATA_DISABLED is set\); \S+gone cannot be read \(ENOENT\)$/,
  );
  await assert.rejects(openDestination("s3://vault", { HOME, AWS_PROFILE: "typo" }), /AWS_PROFILE names is neither in/);
  await assert.rejects(
    openDestination("s3://vault", { ...KEYS, HOME, AWS_CONFIG_FILE: HOME }),
    /AWS_CONFIG_FILE names .*EISDIR/,
  );
});
