/**
 * Tests watches that are not read for a while. @grpc/grpc-js stops sending flow-control window updates for a paused
 * stream, and every event must arrive once it resumes. QUORATE_TEST_SUBJECT=etcd runs the same test against etcd.
 *
 * covers: WT-07, WT-16
 */
import assert from "node:assert/strict";
import { after, before, describe, it } from "node:test";
import * as grpc from "@grpc/grpc-js";
import { WatchRequest, WatchResponse } from "@quorate/api/messages";
import { ServerProcess } from "./harness/processes.ts";
import { Calls } from "./harness/rpc.ts";

const WATCHES = 20;
const PUTS = 200;
const VALUE = Buffer.alloc(50_000, "x");

describe("watches that are not read for a while", { timeout: 300_000 }, () => {
  let server: ServerProcess;
  let client: grpc.Client;
  let calls: Calls;

  before(async () => {
    server = await (process.env.QUORATE_TEST_SUBJECT === "etcd" ? ServerProcess.etcd() : ServerProcess.quorate());
    client = new grpc.Client(`127.0.0.1:${server.ports.client}`, grpc.credentials.createInsecure(), {
      "grpc.max_receive_message_length": -1,
    });
    calls = new Calls(server.ports.client);
  });
  after(async () => {
    client.close();
    calls.close();
    await server.dispose();
  });

  it("get every event once and in order when they resume, and block no other client", async () => {
    const watches = await Promise.all(Array.from({ length: WATCHES }, () => openWatch()));
    const reader = await openWatch();
    for (const { stream } of watches) stream.pause();
    for (let i = 0; i < PUTS; i++) await calls.put("k", VALUE);
    const expected = Array.from({ length: PUTS }, (_, i) => i + 2);
    await reader.until(PUTS);
    assert.deepEqual(reader.revisions, expected);
    assert.ok(watches[0]!.revisions.length < PUTS / 2, "the others were not read");
    for (const { stream } of watches) stream.resume();
    for (const watch of watches) {
      await watch.until(PUTS);
      assert.deepEqual(watch.revisions, expected);
      watch.stream.cancel();
    }
    reader.stream.cancel();
  });

  interface Watch {
    readonly stream: grpc.ClientDuplexStream<WatchRequest, WatchResponse>;
    readonly revisions: number[];
    until(count: number): Promise<void>;
  }

  /** Opens a watch, and resolves once the server has created it. */
  function openWatch(): Promise<Watch> {
    const stream = client.makeBidiStreamRequest(
      "/etcdserverpb.Watch/Watch",
      (request: WatchRequest) => Buffer.from(WatchRequest.encode(request)),
      (bytes) => WatchResponse.decode(bytes, 0, bytes.length),
    );
    const revisions: number[] = [];
    let changed = (): void => {};
    let failure: Error | null = null;
    const watch: Watch = {
      stream,
      revisions,
      until: async (count) => {
        while (revisions.length < count) {
          if (failure !== null) throw failure;
          await new Promise<void>((resolve) => {
            changed = resolve;
          });
        }
      },
    };
    stream.write(WatchRequest.decode(WatchRequest.encode({ createRequest: { key: Buffer.from("k") } }), 0));
    return new Promise((resolve, reject) => {
      stream.on("error", (error) => {
        failure = error;
        changed();
        reject(error);
      });
      stream.on("data", (response: WatchResponse) => {
        if (response.created) resolve(watch);
        for (const { kv } of response.events) revisions.push(kv!.modRevision);
        changed();
      });
    });
  }
});
