import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { Metadata } from "@grpc/grpc-js";
import { ManualPlatform } from "@quorate/platform/simulated";
import { StatusCode } from "@quorate/rpc";
import { Collector } from "../../../../tests/harness/trace-collector.ts";
import { SpanExporter } from "./span-exporter.ts";

/** An exporter, and a collector which it reaches by a socket. Time passes only in {@link until}. */
class Scene {
  readonly exporter: SpanExporter;
  readonly collector: Collector;
  readonly logged: string[] = [];
  readonly #deps = new ManualPlatform();

  private constructor(collector: Collector) {
    this.collector = collector;
    const say = (message: string, fields: object = {}): void => {
      this.logged.push([message, ...Object.values(fields)].join(": "));
    };
    const log = { isEnabled: () => true, debug: say, info: say, warn: say, error: say };
    const address = { host: "127.0.0.1", port: collector.port };
    this.exporter = new SpanExporter(address, {}, { clock: this.#deps, timers: this.#deps, log });
  }

  static async start(context: TestContext): Promise<Scene> {
    const scene = new Scene(await Collector.start());
    context.after(() => scene.collector.stop());
    return scene;
  }

  add(name: string): void {
    this.exporter.add({ scope: "calls", bytes: Buffer.from([0x2a, name.length, ...Buffer.from(name)]) });
  }

  get stored(): string[] {
    return this.collector.spans.map(({ name }) => name);
  }

  /** Returns how long it took, in seconds. */
  async until(isSo: () => boolean): Promise<number> {
    const startMs = this.#deps.nowMs;
    while (!isSo()) {
      this.#deps.pass(10);
      await new Promise((resolve) => setImmediate(resolve));
    }
    return Math.floor((this.#deps.nowMs - startMs) / 1000);
  }
}

/** Returns trailers with a google.rpc.Status whose second detail requests a retry delay. */
function pauseOf(seconds: number): Metadata {
  const field = (tag: number, ...bytes: readonly number[]): number[] => [tag, bytes.length, ...bytes];
  const detail = (type: string, value: readonly number[]): number[] =>
    field(0x1a, ...field(0x0a, ...Buffer.from(`type.googleapis.com/google.rpc.${type}`)), ...field(0x12, ...value));
  const status = [8, 8, ...detail("Help", []), ...detail("RetryInfo", field(0x0a, 8, seconds))];
  const metadata = new Metadata();
  metadata.set("grpc-status-details-bin", Buffer.from(status));
  return metadata;
}

for (const code of ["ResourceExhausted", "InvalidArgument", "Unimplemented", "Internal"] as const) {
  test(`after a batch is rejected with ${code}, later batches are sent`, async (context) => {
    const scene = await Scene.start(context);
    scene.collector.answer = () => ({ code: StatusCode[code], details: "received message larger than max" });
    scene.add("refused");
    await scene.until(() => scene.logged.length > 0);
    scene.collector.answer = () => Buffer.alloc(0);
    scene.add("later");
    await scene.until(() => scene.logged.length > 1);
    assert.deepEqual(scene.stored, ["later"]);
    assert.deepEqual(scene.logged, [
      "failed to export traces: RpcError: received message larger than max",
      "exporting traces again: 1",
    ]);
  });
}

test("after ResourceExhausted with a retry delay, the same spans are resent after that delay", async (context) => {
  const scene = await Scene.start(context);
  scene.collector.answer = () => ({ code: StatusCode.ResourceExhausted, details: "busy", metadata: pauseOf(40) });
  scene.add("kept");
  await scene.until(() => scene.logged.length > 0);
  scene.collector.answer = () => Buffer.alloc(0);
  assert.equal(await scene.until(() => scene.stored.length > 0), 40);
});

test("a batch that fails with retryable errors for a minute is dropped, and later ones are sent", async (context) => {
  const scene = await Scene.start(context);
  scene.collector.answer = () => ({ code: StatusCode.Unavailable, details: "no" });
  for (let i = 0; i < 512; i++) scene.add("refused");
  scene.add("later");
  await scene.until(() => scene.logged.length > 0);
  await scene.until(() => scene.collector.exportCount === 13);
  scene.collector.answer = () => Buffer.alloc(0);
  await scene.until(() => scene.stored.length > 0);
  assert.deepEqual(scene.stored, ["later"]);
});

test("a partial success is logged once, and its rejected spans are not resent", async (context) => {
  const scene = await Scene.start(context);
  const partial = [8, 2, 0x12, 3, ...Buffer.from("old")];
  scene.collector.answer = () => Buffer.from([0x0a, partial.length, ...partial]);
  for (const name of ["a", "b"]) {
    scene.add(name);
    await scene.until(() => scene.stored.includes(name));
  }
  await scene.exporter.stop(1000);
  assert.deepEqual(scene.stored, ["a", "b"]);
  assert.deepEqual(scene.logged, ["the collector took traces in part: 2: old"]);
});

test("a stopping member sends its remaining spans, even if a batch is rejected", async (context) => {
  const scene = await Scene.start(context);
  scene.collector.answer = () => {
    scene.collector.answer = () => Buffer.alloc(0);
    return { code: StatusCode.ResourceExhausted, details: "too large" };
  };
  for (let i = 0; i < 512; i++) scene.add("refused");
  scene.add("later");
  let isStopped = false;
  void scene.exporter.stop(60_000).then(() => {
    isStopped = true;
  });
  await scene.until(() => isStopped);
  assert.deepEqual(scene.stored, ["later"]);
});
