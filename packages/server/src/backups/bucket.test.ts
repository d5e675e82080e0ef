/** What a real server does not do on demand. tests/backups.test.ts has a real one. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type IncomingMessage } from "node:http";
import type { AddressInfo } from "node:net";
import { type TestContext, test } from "node:test";
import { endpointOf } from "./bucket.ts";
import { openPlace, type Place } from "./index.ts";

const KEYS = { AWS_ACCESS_KEY_ID: "the-id", AWS_SECRET_ACCESS_KEY: "the-secret" };
const NAME = "quorate-20260101T000000Z-rev1-c1.db";

/** A bucket whose server answers as told. `seen` has the requests. */
async function bucket(
  t: TestContext,
  answer: (request: IncomingMessage) => readonly [number, string],
  more: NodeJS.ProcessEnv = {},
): Promise<{ place: Place; seen: IncomingMessage[] }> {
  const seen: IncomingMessage[] = [];
  const server = createServer((request, response) => {
    seen.push(request);
    const [status, body] = answer(request);
    request.resume().on("end", () => response.writeHead(status, { connection: "close" }).end(body));
  });
  t.after(() => server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const AWS_ENDPOINT_URL = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return { place: await openPlace("s3://vault/a", { ...KEYS, AWS_ENDPOINT_URL, ...more }), seen };
}

test("without both keys nobody is asked", async () => {
  await assert.rejects(openPlace("s3://vault", { AWS_ACCESS_KEY_ID: "the-id" }), /are not both set/);
});

test("the endpoint is Amazon's in the region, unless a variable names another", () => {
  assert.equal(endpointOf("vault", "eu-west-1", {}), "https://vault.s3.eu-west-1.amazonaws.com");
  assert.equal(endpointOf("a.b", "eu-west-1", {}), "https://s3.eu-west-1.amazonaws.com/a.b");
  const both = { AWS_ENDPOINT_URL: "http://all", AWS_ENDPOINT_URL_S3: "https://s3:9000/" };
  assert.equal(endpointOf("vault", "x", both), "https://s3:9000/vault");
  for (const AWS_ENDPOINT_URL of ["s3:9000", "http://me:secret@s3"]) {
    assert.throws(() => endpointOf("vault", "x", { AWS_ENDPOINT_URL }), /^Error: AWS_ENDPOINT_URL has to be http/);
  }
});

test("a session's token is sent and signed", async (t) => {
  const { place, seen } = await bucket(t, () => [200, "<ListBucketResult><Name>vault</Name></ListBucketResult>"], {
    AWS_SESSION_TOKEN: "the-token",
  });
  assert.deepEqual(await place.list(), []);
  assert.equal(seen[0]!.headers["x-amz-security-token"], "the-token");
  assert.match(seen[0]!.headers.authorization!, /SignedHeaders=\S*x-amz-security-token/);
});

test("of a refusal only the status and the code are told", async (t) => {
  const { place } = await bucket(t, () => [
    403,
    "<Error><Code>InvalidAccessKeyId</Code><Message>the-id</Message></Error>",
  ]);
  await assert.rejects(place.list(), { message: "the server answers 403 InvalidAccessKeyId" });
});

test("a page that is no listing is not taken for an empty bucket", async (t) => {
  const { place } = await bucket(t, () => [200, "Welcome"]);
  await assert.rejects(place.list());
});

test("an object that is read back changed is removed", async (t) => {
  const { place, seen } = await bucket(t, ({ method }) => [200, method === "GET" ? "something else" : ""]);
  await assert.rejects(place.put(import.meta.filename, NAME), /other bytes/);
  assert.deepEqual(
    seen.map(({ method, url }) => `${method} ${url}`),
    ["PUT", "GET", "DELETE"].map((method) => `${method} /vault/a/${NAME}`),
  );
});

test("uploads in parts are aborted if they are this cluster's and old", async (t) => {
  const names = [NAME, NAME.replace("c1", "c2"), NAME.replace("0101", "0102"), "quorate-mine"];
  const uploads = names.map((name, i) => `<Upload><Key>a/${name}</Key><UploadId>u${i}</UploadId></Upload>`).join("");
  const { place, seen } = await bucket(t, ({ method }) =>
    method === "GET" ? [200, `<ListMultipartUploadsResult>${uploads}</ListMultipartUploadsResult>`] : [204, ""],
  );
  await place.prepare("c1", Date.UTC(2026, 0, 2));
  assert.deepEqual(
    seen.slice(1).map(({ method, url }) => `${method} ${url}`),
    [`DELETE /vault/a/${NAME}?uploadId=u0`],
  );
});
