import assert from "node:assert/strict";
import { test } from "node:test";
import type { HttpClient } from "../peers/http-client.ts";
import { fetchRegistry } from "./registry-fetch.ts";

async function outcomeAt(url: string, status: number): Promise<string> {
  const response = { status, headers: { "x-server-from": "2" }, body: Buffer.from("") };
  const http = { download: async () => response } as unknown as HttpClient;
  const request = { clusterId: "7", selfId: "1", digest: "", waits: false, timeoutMs: 1000 };
  return (await fetchRegistry(http, { id: "2", peerUrls: [url] }, request)).kind;
}

test("a registry is taken only from a member that has shown a certificate", async () => {
  assert.equal(await outcomeAt("https://m2:2380", 200), "registry");
  assert.equal(await outcomeAt("http://m2:2380", 200), "unreachable");
  assert.equal(await outcomeAt("https://m2:2380", 404), "unreachable");
});
