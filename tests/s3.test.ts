/** Commands and members find S3 credentials as other AWS programs do, and can store backups in MinIO. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { after, describe, type TestContext, test } from "node:test";
import { GetObjectRetentionCommand, HeadObjectCommand } from "@aws-sdk/client-s3";
import { bytes, connect } from "@quorate/client";
import { FakeS3, listen } from "../packages/host/src/testing/fake-s3.ts";
import { BackupWorkers } from "../packages/server/src/backups/worker-process.ts";
import { MINIO_KEYS, startMinio } from "./harness/minio.ts";
import {
  type CommandResult,
  MAIN,
  NODE,
  RunningCommand,
  runQuorate,
  ServerProcess,
  until,
} from "./harness/processes.ts";
import { without } from "./harness/programs.ts";

type Variables = Readonly<Record<string, string>>;

const SECRET = "very-secret";
const withoutBuild = MAIN.endsWith(".ts") && "it looks at the compiled command, which tests/run.ts names";
const root = mkdtempSync(join(tmpdir(), "quorate-s3-"));
after(() => rmSync(root, { recursive: true, force: true, maxRetries: 5 }));

function fileWith(contents: string): string {
  const path = join(mkdtempSync(join(root, "file-")), "file");
  writeFileSync(path, contents);
  return path;
}

/**
 * Lists a mock bucket that rejects the first credentials as expired. `signers` are the first two access key IDs that it
 * saw.
 */
async function list(t: TestContext, variables: Variables): Promise<CommandResult & { signers: string[] }> {
  const s3 = await FakeS3.start(t);
  s3.faults.ListObjectsV2 = (call) => (call.count === 1 ? call.refuse(400, "ExpiredToken") : call.serve());
  const environment = { AWS_ENDPOINT_URL_S3: s3.endpoint, ...variables };
  const end = await runQuorate(["backup", "list", "s3://vault"], { environment });
  assert.ok(!(end.stdout + end.stderr).includes(SECRET), end.stderr);
  return { ...end, signers: s3.signers.slice(0, 2) };
}

async function assertRenewed(t: TestContext, variables: Variables): Promise<void> {
  const { code, stderr, signers } = await list(t, variables);
  assert.deepEqual({ code, stderr, signers }, { code: 0, stderr: "", signers: ["id-1", "id-2"] });
}

/** Returns a function that issues new credentials on each call. */
function issuer(lifeMs = 3_600_000): () => Record<"AccessKeyId" | "SecretAccessKey" | "Token" | "Expiration", string> {
  let count = 0;
  return () => ({
    AccessKeyId: `id-${++count}`,
    SecretAccessKey: SECRET,
    Token: `${SECRET}-token`,
    Expiration: new Date(Date.now() + lifeMs).toISOString(),
  });
}

describe("credentials for S3", { concurrency: 2 }, () => {
  test("come from STS for a pod's token, which is read again for each renewal", async (t) => {
    const path = fileWith("\uFEFFtoken-1\r\n");
    const issue = issuer();
    const tokens: (string | null)[] = [];
    const port = await listen(t, async (request, response) => {
      const token = new URLSearchParams(await text(request)).get("WebIdentityToken");
      tokens.push(token);
      if (token === SECRET) {
        const error = `<Error><Code>InvalidIdentityToken</Code><Message>${token}</Message></Error>`;
        return void response.writeHead(400).end(`<ErrorResponse>${error}</ErrorResponse>`);
      }
      writeFileSync(path, "token-2\n");
      const { Token: SessionToken, ...rest } = issue();
      const fields = Object.entries({ SessionToken, ...rest }).map(([name, value]) => `<${name}>${value}</${name}>`);
      const action = "AssumeRoleWithWebIdentity";
      const result = `<${action}Result><Credentials>${fields.join("")}</Credentials></${action}Result>`;
      response.end(`<${action}Response>${result}</${action}Response>`);
    });
    const variables = {
      AWS_ENDPOINT_URL_STS: `http://127.0.0.1:${port}`,
      AWS_ROLE_ARN: "arn:aws:iam::123456789012:role/backups\n",
      AWS_WEB_IDENTITY_TOKEN_FILE: path,
    };
    await assertRenewed(t, variables);
    assert.deepEqual(tokens, ["token-1", "token-2"]);
    writeFileSync(path, SECRET);
    assert.match(
      (await list(t, variables)).stderr,
      /from STS for AWS_ROLE_ARN .*: it answers 400 InvalidIdentityToken/,
    );
  });

  test("come from the container's endpoint, and are renewed before they expire", async (t) => {
    const issue = issuer(0);
    const port = await listen(t, ({ headers }, response) => {
      if (headers.authorization === "right") response.end(JSON.stringify(issue()));
      else response.writeHead(403).end(SECRET);
    });
    const variables = (token: string): Variables => ({
      AWS_CONTAINER_CREDENTIALS_FULL_URI: `http://127.0.0.1:${port}/`,
      AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: fileWith(token),
    });
    const { code, stderr, signers } = await list(t, variables("right\r\n"));
    assert.deepEqual([code, stderr], [0, ""]);
    assert.notEqual(signers[0], "id-1");
    assert.match((await list(t, variables("wrong"))).stderr, /the container's credentials endpoint: it answers 403/);
  });

  test("come from the instance's role", async (t) => {
    const issue = issuer();
    const port = await listen(t, ({ method, url, headers }, response) => {
      if (method === "PUT") response.end("session");
      else if (headers["x-aws-ec2-metadata-token"] !== "session") response.writeHead(401).end();
      else response.end(url!.endsWith("/backups") ? JSON.stringify(issue()) : "backups");
    });
    const AWS_EC2_METADATA_SERVICE_ENDPOINT = `http://127.0.0.1:${port}`;
    await assertRenewed(t, { AWS_EC2_METADATA_SERVICE_ENDPOINT, AWS_EC2_METADATA_DISABLED: "false" });
  });

  test("come from a profile's command, whose output is not shown when it fails", async (t) => {
    const profile = (script: string): Variables => ({
      AWS_CONFIG_FILE: fileWith(`[default]\ncredential_process = "sh" "${fileWith(script)}"\n`),
    });
    const printing = `echo '${JSON.stringify({ Version: 1, AccessKeyId: "id", SecretAccessKey: SECRET })}'`;
    assert.deepEqual((await list(t, profile(printing))).signers, ["id", "id"]);
    const failed = await list(t, profile(`${printing} >&2; exit 1`));
    assert.match(failed.stderr, /the credential_process of the profile "default": the command failed/);
  });
});

test("the member's upload timeout is reset while the upload makes progress", async (t) => {
  const s3 = await FakeS3.start(t);
  const given = { ...MINIO_KEYS, AWS_ENDPOINT_URL_S3: s3.endpoint };
  Object.assign(process.env, given);
  t.after(() => Object.keys(given).map((name) => delete process.env[name]));
  const running = new Set<() => void>();
  const workers = new BackupWorkers({
    after(_delayMs, fire) {
      running.add(fire);
      return { cancel: () => void running.delete(fire) };
    },
    nextTurn: () => {},
  });
  const name = "quorate-20260101T000000Z-rev1-c1.db";
  const stored = workers.with((ask) => ask(60_000, "put", "s3://vault", import.meta.filename, name, null));
  const first = await until("the time limit is set", () => [...running][0]);
  s3.faults.GetObject = async (call) => {
    await until("the first time limit is replaced", () => running.size === 1 && !running.has(first));
    await call.serve();
  };
  await stored;
  assert.deepEqual([s3.objects.has(name), running.size], [true, 0]);
});

test("the compiled command bundles the SDK in one file with its license, and lists a directory without that file", {
  skip: withoutBuild,
}, async () => {
  const dist = join(MAIN, "..");
  const [file, ...others] = readdirSync(dist).filter(
    (name) => /\.c?js$/.test(name) && readFileSync(join(dist, name), "latin1").includes("AWS4-HMAC-SHA256"),
  );
  assert.deepEqual([file?.slice(0, 3), others], ["s3-", []]);
  assert.match(readFileSync(join(dist, "THIRD-PARTY-NOTICES"), "utf8"), /@aws-sdk\/client-s3 \d[^=]*Apache License/);
  const copy = join(root, "dist");
  cpSync(dist, copy, { recursive: true, filter: (path) => !path.endsWith(file!) && !path.endsWith(".ts") });
  writeFileSync(join(copy, "package.json"), '{"type":"module"}');
  const listOf = (place: string): Promise<CommandResult> =>
    new RunningCommand(NODE, [join(copy, "quorate.js"), "backup", "list", place]).end();
  assert.equal((await listOf(root)).code, 0);
  assert.ok((await listOf("s3://vault")).stderr.includes(file!));
});

test("the bundled SDK prints no warning about the version of Node", { skip: withoutBuild }, async (t) => {
  const env = { ...process.env, ...MINIO_KEYS, AWS_ENDPOINT_URL: (await FakeS3.start(t)).endpoint };
  const end = await new RunningCommand(NODE, [MAIN, "backup", "list", "s3://vault"], { env }).end();
  assert.deepEqual(end, { code: 0, stdout: "No backups in s3://vault.\n", stderr: "" });
});

test("MinIO locks and encrypts a multipart backup uploaded with an STS role and a virtual-hosted bucket name", {
  skip: without("minio"),
}, async (t) => {
  const minio = await startMinio(root, {
    MINIO_DOMAIN: "localhost",
    MINIO_KMS_SECRET_KEY: `backups:${randomBytes(32).toString("base64")}`,
  });
  t.after(() => minio.process.stop());
  const { AWS_ACCESS_KEY_ID: id, AWS_SECRET_ACCESS_KEY: secret } = MINIO_KEYS;
  // Not every resolver knows the names below localhost.
  const resolver = `const dns = require("node:dns"), { lookup } = dns; dns.lookup = (_, ...rest) => lookup("127.0.0.1", ...rest);`;
  const environment = {
    NODE_OPTIONS: `--require=${fileWith(resolver)}`,
    AWS_ENDPOINT_URL: `http://localhost:${minio.port}\n`,
    AWS_S3_ADDRESSING_STYLE: "virtual",
    AWS_PROFILE: "backups",
    AWS_CONFIG_FILE: fileWith("[profile backups]\nrole_arn = arn:aws:iam::1:role/backups\nsource_profile = keys\n"),
    AWS_SHARED_CREDENTIALS_FILE: fileWith(
      `[keys]\r\naws_access_key_id = ${id}\r\naws_secret_access_key = "${secret}"\r\n`,
    ),
  };
  const flags = [
    "--backup-to=s3://vault/a",
    "--backup-every=1s",
    "--backup-s3-sse-kms-key-id=backups",
    "--unsafe-no-fsync",
  ];
  const member = await ServerProcess.quorate({ flags, environment });
  t.after(() => member.dispose());
  await using store = connect(member.endpoint, { timeout: "1m" });
  const value = randomBytes(1024 * 1024);
  for (let i = 0; i < 9; i++) await store.key(`k${i}`, bytes).put(value);
  const { name } = await until("a backup has all keys", () => {
    assert.deepEqual(member.logged("failed to make a backup"), []);
    return member.logged("made a backup").find(({ name }) => String(name).includes("-rev10-"));
  });
  const { Retention } = await minio.client.send(new GetObjectRetentionCommand({ Bucket: "vault", Key: `a/${name}` }));
  assert.equal(Retention?.Mode, "COMPLIANCE");
  const stored = await minio.client.send(new HeadObjectCommand({ Bucket: "vault", Key: `a/${name}` }));
  assert.deepEqual([stored.ServerSideEncryption, stored.SSEKMSKeyId], ["aws:kms", "arn:aws:kms:backups"]);

  await store.delete("k8");
  const restoring = ["cluster", "restore", String(name), "--yes", `--data-dir=${member.directory}/data`];
  const restored = await runQuorate(restoring, { environment });
  assert.equal(restored.code, 0, restored.stderr);
  await using restoredStore = connect(member.endpoint, { timeout: "1m" });
  assert.ok(value.equals((await restoredStore.key("k8", bytes).get()).value!));

  const saved = { ...minio.environment, AWS_ACCESS_KEY_ID: `\uFEFF${id}\n`, AWS_SECRET_ACCESS_KEY: `"${secret}"\r\n` };
  const listed = await runQuorate(["backup", "list", "s3://vault/a"], { environment: saved });
  assert.ok(listed.stdout.includes(String(name)), listed.stderr);
  const wrong = { ...minio.environment, AWS_SECRET_ACCESS_KEY: "wrong" };
  assert.match(
    (await runQuorate(["backup", "list", "s3://vault"], { environment: wrong })).stderr,
    /secret access key is wrong/,
  );
});
