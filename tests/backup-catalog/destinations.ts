/** Empty backup destinations: directories, and prefixes in a bucket of MinIO. */
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, type TestContext, test } from "node:test";
import { DeleteObjectCommand, ListObjectsV2Command } from "@aws-sdk/client-s3";
import { type Minio, startMinio } from "../harness/minio.ts";
import { without } from "../harness/programs.ts";
import type { Destination, Environment } from "./machine.ts";

export interface Storage extends Destination {
  /** Resolves with the sorted names of the files. */
  names(): Promise<string[]>;
  remove(name: string): Promise<void>;
}

type Body = (t: TestContext, storage: Storage) => Promise<void>;

const root = mkdtempSync(join(tmpdir(), "quorate-destinations-"));
/** The tests of a file share one server. */
let minio: Promise<Minio> | undefined;

after(async () => {
  await (await minio)?.process.stop();
  rmSync(root, { recursive: true, force: true, maxRetries: 5 });
});

export function testInDirectoryAndBucket(claim: string, body: Body): void {
  test(`in a directory, ${claim}`, (t) => body(t, newDirectory()));
  testInBucket(claim, body);
}

export function testInBucket(claim: string, body: Body): void {
  test(`in a bucket, ${claim}`, { skip: without("minio") }, async (t) => body(t, await newPrefix()));
}

export function newDirectory(): Storage {
  const place = mkdtempSync(join(root, "backups-"));
  return {
    place,
    environment: {},
    names: async () => readdirSync(place).sort(),
    remove: async (name) => rmSync(join(place, name)),
  };
}

async function newPrefix(): Promise<Storage> {
  minio ??= startMinio(root);
  const { client, environment } = await minio;
  const prefix = randomUUID().slice(0, 8);
  return {
    place: `s3://vault/${prefix}`,
    environment,
    async names() {
      const { Contents = [] } = await client.send(new ListObjectsV2Command({ Bucket: "vault", Prefix: `${prefix}/` }));
      return Contents.map(({ Key }) => Key!.slice(prefix.length + 1));
    },
    async remove(name) {
      await client.send(new DeleteObjectCommand({ Bucket: "vault", Key: `${prefix}/${name}` }));
    },
  };
}

export async function namesIn(storage: Storage, prefix: "quorate-" | "increment-"): Promise<string[]> {
  return (await storage.names()).filter((name) => name.startsWith(prefix));
}

export interface BucketProxy {
  /** Sends a command's requests through the proxy. */
  readonly environment: Environment;
  connectionCount(): number;
}

/** Starts a proxy of the bucket's server, which responds with "503 SlowDown" to the requests that `throttles` selects. */
export async function startProxy(
  t: TestContext,
  { environment }: Destination,
  throttles: (url: string) => boolean,
): Promise<BucketProxy> {
  const server = createServer((incoming, outgoing) => {
    const { method, url: path, headers } = incoming;
    if (throttles(path!)) {
      outgoing.writeHead(503, { "content-type": "application/xml" });
      outgoing.end("<Error><Code>SlowDown</Code><Message>Please reduce your request rate.</Message></Error>");
      return;
    }

    const forwarded = request(environment.AWS_ENDPOINT_URL!, { method, path, headers }, (response) => {
      response.pipe(outgoing.writeHead(response.statusCode!, response.headers));
    });
    incoming.pipe(forwarded.on("error", () => outgoing.destroy()));
  });

  let connectionCount = 0;
  server.on("connection", () => connectionCount++);
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());

  const { port } = server.address() as AddressInfo;
  return { environment: { AWS_ENDPOINT_URL: `http://127.0.0.1:${port}` }, connectionCount: () => connectionCount };
}
