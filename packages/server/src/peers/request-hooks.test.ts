/** Tests the request hooks over a real connection. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, request as requestOver } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { type Log, silentLog } from "@quorate/platform";
import { ManualPlatform } from "@quorate/platform/simulated";
import { type PeerHooks, type PeerRequest, RequestTracker } from "./request-hooks.ts";

/** Records the hook calls as text. Each request's `trace` field carries its sequence number from start to finish. */
class RecordingHooks implements PeerHooks {
  readonly ended: string[] = [];
  readonly sizes: { readonly receivedBytes: number; readonly sentBytes: number }[] = [];
  #count = 0;
  #wake: () => void = () => {};

  requestStarted(request: PeerRequest): void {
    request.trace = ++this.#count;
    assert.equal(request.status, 0);
  }

  requestEnded(request: PeerRequest, endedMs: number): void {
    const { direction, method, path, remote, status, startedMs, receivedBytes, sentBytes, trace } = request;
    this.ended.push(`${trace} ${direction} ${method} ${path} ${remote} ${status} ${endedMs - startedMs}`);
    this.sizes.push({ receivedBytes, sentBytes });
    this.#wake();
  }

  async untilEnded(count: number): Promise<void> {
    while (this.ended.length < count) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }
}

test("the hooks on both sides are called once per request, with path, peer, status, sizes and duration", async (t) => {
  const platform = new ManualPlatform();
  const [here, there] = [new RecordingHooks(), new RecordingHooks()];
  const incoming = new RequestTracker(platform, silentLog, there);
  const server = createServer((request, response) => {
    incoming.incoming(request, response);
    request.resume();
    if (request.url === "/raft/probing?x") {
      platform.nowMs += 7;
      response.end("an answer of some bytes");
    } else request.socket.destroy();
  });
  t.after(() => server.close());
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const url = `http://127.0.0.1:${port}`;
  const outgoing = new RequestTracker(platform, silentLog, here);
  const ask = (path: string, body: string): void => {
    const headers = { "Content-Length": body.length };
    const request = requestOver({ port, host: "127.0.0.1", method: "POST", path, headers });
    outgoing.outgoing(request, url);
    request.on("response", (response) => response.resume());
    request.on("error", () => {});
    request.end(body);
  };
  ask("/raft/probing?x", "q".repeat(1000));
  await here.untilEnded(1);
  await there.untilEnded(1);
  ask("/raft", "");
  await here.untilEnded(2);
  await there.untilEnded(2);
  assert.deepEqual(here.ended, [`1 outgoing POST /raft/probing ${url} 200 7`, `2 outgoing POST /raft ${url} 0 0`]);
  assert.match(there.ended[0]!, /^1 incoming POST \/raft\/probing 127\.0\.0\.1:\d+ 200 7$/);
  assert.match(there.ended[1]!, /^2 incoming POST \/raft 127\.0\.0\.1:\d+ 0 0$/);
  const [pending] = here.sizes;
  assert.ok(pending!.sentBytes > 1000 && pending!.sentBytes < 1500, `${pending!.sentBytes}`);
  assert.ok(pending!.receivedBytes > 23 && pending!.receivedBytes < 500, `${pending!.receivedBytes}`);
});

test("without hooks, requests are tracked only for the debug log", () => {
  const platform = new ManualPlatform();
  assert.equal(new RequestTracker(platform, silentLog, null).isTracking, false);
  const debug: Log = { ...silentLog, isEnabled: (level) => level === "debug" };
  assert.equal(new RequestTracker(platform, debug, null).isTracking, true);
});
