import assert from "node:assert/strict";
import { test } from "node:test";
import "../../../testing/no-aws.ts";
import { BucketCredentials } from "./s3-credentials.ts";

test("after many renewals, only the latest secrets are kept for redaction, among them a key that never changes", async () => {
  const variables = { AWS_ACCESS_KEY_ID: "id", AWS_SECRET_ACCESS_KEY: "key", AWS_SESSION_TOKEN: "" };
  const credentials = new BucketCredentials(variables);
  const provider = credentials.provider() as (() => Promise<unknown>) & { invalidate(): void };
  for (let i = 1; i <= 100; i++) {
    variables.AWS_SESSION_TOKEN = `token${i}`;
    provider.invalidate();
    await provider();
    for (const secret of ["id", "key", `token${i}`, `token${Math.max(1, i - 9)}`])
      assert.ok(credentials.secrets.has(secret));
  }
  assert.ok(credentials.secrets.size <= 30);
});
