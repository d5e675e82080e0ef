/**
 * Tests of clients that stop reading for a while and then resume, as on a suspended machine, in a starved container or
 * with stalled storage. The client and the server are connected by a fake connection that the tests can pause.
 */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { PutRequest, SnapshotRequest, SnapshotResponse, WatchRequest, WatchResponse } from "@quorate/api/messages";
import type { ClientStreamHandler, RpcError } from "@quorate/rpc";
import { type Joined, joined } from "@quorate/rpc/testing";
import { SimulatedMember } from "../testing/simulated-member.ts";

/** Longer than a process or a network is usually suspended. */
const LONG_MS = 120_000;

class Reader implements ClientStreamHandler {
  readonly messages: Buffer[] = [];
  /** undefined while the call runs. */
  error: RpcError | null | undefined = undefined;

  message(_call: unknown, buffer: Uint8Array, start: number, end: number): void {
    this.messages.push(Buffer.from(buffer.subarray(start, end)));
  }

  ended(_call: unknown, error: RpcError | null): void {
    this.error = error;
  }
}

async function connected(): Promise<{ simulated: SimulatedMember } & Joined> {
  const simulated = await SimulatedMember.serving();
  return { simulated, ...joined(simulated.platform, simulated.methods) };
}

/** Stops the client from receiving for a long time, and runs `meanwhile` during the pause. */
function sleeping({ simulated, wires }: { simulated: SimulatedMember } & Joined, meanwhile: () => void): void {
  const [, far] = wires[0]!;
  far.isStalled = true;
  meanwhile();
  simulated.advance(LONG_MS);
  far.release();
  simulated.advance(1000);
}

function put(simulated: SimulatedMember, key: string, valueBytes: number): void {
  const request = { key: Buffer.from(key), value: Buffer.alloc(valueBytes, key) };
  simulated.send("/etcdserverpb.KV/Put", PutRequest, request);
  simulated.settle();
}

test("watches of a suspended client get every event in order, and none is cancelled", async () => {
  const scene = await connected();
  const { simulated, client } = scene;
  const watches = Array.from({ length: 120 }, () => new Reader());
  const create = WatchRequest.encode({ createRequest: { key: Buffer.from([0]), rangeEnd: Buffer.from([0]) } });
  for (const watch of watches) {
    client.stream("/etcdserverpb.Watch/Watch", {}, watch).send(create, 0, create.length);
  }
  simulated.settle();
  const keys = Array.from({ length: 30 }, (_, i) => `k${100 + i}`);
  sleeping(scene, () => {
    for (const key of keys) put(simulated, key, 5_000);
  });
  for (const { messages, error } of watches) {
    assert.equal(error, undefined);
    const events = messages.flatMap((bytes) => WatchResponse.decode(bytes, 0, bytes.length).events);
    assert.deepEqual(
      events.map(({ kv }) => Buffer.from(kv!.key).toString()),
      keys,
    );
  }
  assert.equal(scene.wires.length, 1, "on the same connection");
});

test("a snapshot arrives intact although its client is suspended in the middle", async () => {
  const scene = await connected();
  const { simulated, client } = scene;
  for (let i = 0; i < 100; i++) put(simulated, `k${i}`, 50_000);
  const reader = new Reader();
  const request = SnapshotRequest.encode({});
  const call = client.stream("/etcdserverpb.Maintenance/Snapshot", {}, reader);
  call.send(request, 0, request.length);
  call.halfClose();
  for (let i = 0; i < 10_000 && reader.messages.length < 10; i++) simulated.runOneEvent(i % 3);
  assert.ok(reader.messages.length >= 10 && reader.error === undefined, "it is under way");
  sleeping(scene, () => {});
  assert.equal(reader.error, null);
  const blobs = reader.messages.map((bytes) => Buffer.from(SnapshotResponse.decode(bytes, 0, bytes.length).blob));
  const digest = createHash("sha256");
  for (const blob of blobs.slice(0, -1)) digest.update(blob);
  assert.deepEqual(blobs.at(-1), digest.digest());
});
