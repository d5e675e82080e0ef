/** Tests the debug log of peer requests over a real connection. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, request as requestOver } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { type Log, type LogFields, silentLog } from "@quorate/platform";
import { ManualPlatform } from "@quorate/platform/simulated";
import { RequestTracker } from "./request-hooks.ts";

/** Records the logged requests as text, each with its sequence number. */
class RecordingLog {
  readonly ended: string[] = [];
  readonly sizes: { readonly receivedBytes: number; readonly sentBytes: number }[] = [];
  #wake: () => void = () => {};
  readonly log: Log = {
    ...silentLog,
    isEnabled: (level) => level === "debug",
    debug: (_message, fields) => {
      const { direction, method, path, remote, status, receivedBytes, sentBytes, took } = fields as LogFields;
      this.ended.push(`${this.ended.length + 1} ${direction} ${method} ${path} ${remote} ${status} ${took}`);
      this.sizes.push({ receivedBytes: Number(receivedBytes), sentBytes: Number(sentBytes) });
      this.#wake();
    },
  };

  async untilEnded(count: number): Promise<void> {
    while (this.ended.length < count) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }
}

test("both sides log each request once, with path, peer, status, sizes and duration", async (t) => {
  const platform = new ManualPlatform();
  const [here, there] = [new RecordingLog(), new RecordingLog()];
  const incoming = new RequestTracker(platform, there.log);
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
  const outgoing = new RequestTracker(platform, here.log);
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
  assert.deepEqual(here.ended, [`1 outgoing POST /raft/probing ${url} 200 7ms`, `2 outgoing POST /raft ${url} 0 0s`]);
  assert.match(there.ended[0]!, /^1 incoming POST \/raft\/probing 127\.0\.0\.1:\d+ 200 7ms$/);
  assert.match(there.ended[1]!, /^2 incoming POST \/raft 127\.0\.0\.1:\d+ 0 0s$/);
  const [pending] = here.sizes;
  assert.ok(pending!.sentBytes > 1000 && pending!.sentBytes < 1500, `${pending!.sentBytes}`);
  assert.ok(pending!.receivedBytes > 23 && pending!.receivedBytes < 500, `${pending!.receivedBytes}`);
});

test("requests are tracked only for the debug log", () => {
  const tracker = new RequestTracker(new ManualPlatform(), silentLog);
  const untouchable = new Proxy({}, { get: () => assert.fail("the request is left alone") }) as never;
  tracker.incoming(untouchable, untouchable);
  tracker.outgoing(untouchable, "");
});
