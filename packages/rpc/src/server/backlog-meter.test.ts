import assert from "node:assert/strict";
import test from "node:test";
import { ManualPlatform } from "@quorate/platform/simulated";
import { FrameFlag, FrameType } from "../http2/frames.ts";
import { frame, WirePeer } from "../testing/raw-client.ts";
import type { Method } from "./method.ts";
import { RpcServer } from "./server.ts";

const PATH = "/t.Test/Work";
const REQUESTS_IN_CHUNK = 50;

/** A server that takes 1 ms for a request, and a client whose bytes wait in `queue` until the server reads them. */
class Scene {
  readonly platform = new ManualPlatform();
  /** For each request that was served, how long it had really waited, and what the server took that for. */
  readonly waits: { readonly realMs: number; readonly measuredMs: number }[] = [];
  readonly queue: Buffer[] = [];
  readonly peer: WirePeer;
  pingCount = 0;
  #streamId = 1;

  constructor() {
    const { platform } = this;
    const work: Method = {
      kind: "unary",
      handle: (call, buffer, start) => {
        const sentMs = Buffer.from(buffer).readDoubleBE(start);
        this.waits.push({ realMs: platform.nowMs - sentMs, measuredMs: call.connection.backlogMs! });
        platform.nowMs += 1;
        call.respond(buffer, 0, 0);
      },
    };
    const server = new RpcServer({ methods: new Map([[PATH, work]]), clock: platform, timers: platform });
    this.peer = new WirePeer(server, platform);
  }

  write(requestCount = REQUESTS_IN_CHUNK): void {
    const body = Buffer.alloc(200);
    body.writeDoubleBE(this.platform.nowMs);
    const requests: Buffer[] = [];
    for (let i = 0; i < requestCount; i++, this.#streamId += 2)
      requests.push(this.peer.request(this.#streamId, PATH, body));
    this.queue.push(Buffer.concat(requests));
  }

  /** Lets the server read the oldest chunk. */
  read({ acknowledges } = { acknowledges: true }): void {
    this.peer.send(this.queue.shift()!);
    while (this.platform.runTurn());

    for (const { type, payload } of this.peer.frames()) {
      if (type !== FrameType.Ping) continue;
      this.pingCount++;
      if (acknowledges) this.queue.push(frame(FrameType.Ping, FrameFlag.Ack, 0, payload));
    }
  }
}

test("the wait of a request that is stuck in the sockets' buffers is measured closely, and never too long", () => {
  const scene = new Scene();
  for (let round = 0; round < 60; round++) {
    for (let i = 0; i < 3; i++) scene.write();
    scene.read();
  }
  while (scene.queue.length > 0) scene.read();

  assert.ok(scene.waits.at(-1)!.realMs > 5000);
  for (const { realMs, measuredMs } of scene.waits) {
    assert.ok(measuredMs <= realMs && measuredMs > realMs - 300, `${measuredMs} ms for ${realMs}`);
  }

  scene.write(1);
  scene.read();
  assert.equal(scene.waits.at(-1)!.measuredMs, 0);
});

test("a client that the server keeps up with gets no ping", () => {
  const scene = new Scene();
  for (let round = 0; round < 100; round++) {
    scene.write(5);
    scene.read();
    scene.platform.pass(10);
  }
  assert.equal(scene.pingCount, 0);
});

test("a client that is only slow to acknowledge has no backlog", () => {
  const scene = new Scene();
  scene.write();
  scene.read({ acknowledges: false });
  assert.equal(scene.pingCount, 1);

  scene.platform.pass(5000);
  scene.write(1);
  scene.read();
  assert.ok(scene.waits.at(-1)!.measuredMs < 50);
});
