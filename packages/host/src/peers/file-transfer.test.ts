/**
 * Tests database downloads against a fake donor. transport.test.ts covers snapshots, which use the same transfer code.
 */

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { after, type TestContext, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import type { Timers } from "@quorate/platform";
import { ManualPlatform } from "@quorate/platform/simulated";
import { ManualTime } from "@quorate/platform/testing";
import { EMPTY_SNAPSHOT, encodeSnapshot } from "@quorate/raft";
import { noCredentials } from "../testing/certificates.ts";
import { fetchDatabase } from "./database-fetcher.ts";
import { Dialer } from "./dialer.ts";
import { CHECKSUM_TRAILER, sendFile } from "./file-transfer.ts";
import { HttpClient } from "./http-client.ts";

type Give = (response: ServerResponse) => void;

const BYTES = randomBytes(3_000_000);
const SOURCE_DIRECTORY = mkdtempSync(`${tmpdir()}/file-transfer-`);
const SOURCE = `${SOURCE_DIRECTORY}/source`;
writeFileSync(SOURCE, BYTES);
after(() => rmSync(SOURCE_DIRECTORY, { recursive: true }));
const LOCAL = { memberId: 1n, clusterId: 7n, serverVersion: "3.7.1", minClusterVersion: "3.0.0", peerUrls: [] };
const HEADERS = {
  "x-quorate-index": 9,
  "x-quorate-snapshot": Buffer.from(encodeSnapshot(EMPTY_SNAPSHOT)).toString("base64"),
};

function giving(sizeBytes: number): Give {
  return (response) => {
    const outgoing = { file: SOURCE, sizeBytes, timers: new ManualTime(), stallMs: 60_000 };
    sendFile(response, outgoing).catch(() => response.destroy());
  };
}

/** Each element of `gives` defines the donor's behavior at one of its URLs. */
async function fetching(t: TestContext, gives: readonly Give[], timers: Timers = new ManualTime(), signal = t.signal) {
  const directory = mkdtempSync(`${tmpdir()}/file-transfer-`);
  t.after(() => rmSync(directory, { recursive: true }));
  const urls: string[] = [];
  for (const give of gives) {
    const server = createServer((_, response) => give(response.writeHead(200, HEADERS)));
    t.after(() => server.close().closeAllConnections());
    await once(server.listen(0, "127.0.0.1"), "listening");
    urls.push(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
  }
  const path = `${directory}/database`;
  const http = new HttpClient(new Dialer(noCredentials(), 60_000, timers));
  return { path, fetched: fetchDatabase(http, { urls, local: LOCAL, leastIndex: 1, path, signal }) };
}

const FAILURES: Readonly<Record<string, readonly [Give, RegExp]>> = {
  "has a wrong checksum": [
    (response) => {
      response.write(BYTES);
      response.addTrailers({ [CHECKSUM_TRAILER]: "00000000" });
      response.end();
    },
    /checksum is .*, sender's is 00000000/,
  ],
  "has no checksum": [(response) => response.end(BYTES), /sender's is undefined/],
  "is cut off": [(response) => response.write(BYTES, () => response.destroy()), /aborted|Premature close|ECONNRESET/],
  "is shorter than its donor expects": [giving(BYTES.length + 1), /aborted|Premature close|hang up|ECONNRESET/],
};

for (const [what, [give, problem]] of Object.entries(FAILURES)) {
  test(`a database that ${what} is rejected and leaves no file, and the next URL supplies an intact one`, async (t) => {
    const failing = await fetching(t, [give]);
    await assert.rejects(failing.fetched, problem);
    assert.equal(existsSync(failing.path), false);
    const { path, fetched } = await fetching(t, [give, giving(BYTES.length)]);
    assert.deepEqual(await fetched, { index: 9, metadata: EMPTY_SNAPSHOT.metadata });
    assert.ok(readFileSync(path).equals(BYTES));
  });
}

test("a download fails when the donor stalls or the caller cancels it, and leaves no file", async (t) => {
  for (const isCancelled of [false, true]) {
    const [timers, cancel] = [new ManualPlatform(), new AbortController()];
    const { path, fetched } = await fetching(t, [(response) => response.write("x")], timers, cancel.signal);
    let hasEnded = false;
    const ended = assert
      .rejects(fetched, isCancelled ? /aborted|Premature close/ : /i\/o timeout|Premature close/)
      .finally(() => {
        hasEnded = true;
      });
    while (!existsSync(path)) await nextTurn();
    if (isCancelled) cancel.abort();
    else for (; !hasEnded; await nextTurn()) timers.pass(1000);
    await ended;
    assert.equal(existsSync(path), false);
  }
});
