import assert from "node:assert/strict";
import { test } from "node:test";
import { ManualPlatform } from "@quorate/platform/simulated";
import type { ServerPeer } from "@quorate/rpc";
import { FakeCall } from "../testing/fake-call.ts";
import { RequestScheduler } from "./request-scheduler.ts";

/** A call on this client's connection. */
function callOf(client: ServerPeer): FakeCall {
  const call = new FakeCall("/t.Test/Read");
  Object.defineProperty(call, "connection", { value: client });
  return call;
}

class Scene {
  readonly world = new ManualPlatform();
  readonly counters = { requestsShed: 0 };
  readonly turns = new RequestScheduler(
    { clock: this.world, timers: this.world, counters: this.counters, flush: () => {} },
    64 * 1024 * 1024,
  );
  /** Names of the requests that were answered. Each takes half a millisecond. */
  done: string[] = [];
  /** Runs in the middle of each request's work. */
  onWork: (() => void) | null = null;
  readonly #clients = new Map<string, ServerPeer>();

  /** Sends a request. The first letter of `name` is the client. */
  ask(name: string, sizeBytes = 10): FakeCall {
    const letter = name[0]!;
    const client = this.#clients.get(letter) ?? new FakeCall("").connection;
    this.#clients.set(letter, client);
    const call = callOf(client);
    const work = (): void => {
      this.done.push(name);
      this.world.nowMs += 0.5;
      this.onWork?.();
      call.end();
    };
    if (this.turns.mayBegin()) work();
    else this.turns.wait({ call, sizeBytes, run: work });
    return call;
  }

  /** Runs the next turn and returns the names of the requests that it answered. */
  next(): string {
    this.done = [];
    this.world.runTurn();
    return this.done.join(" ");
  }
}

test("all clients' requests share one millisecond per turn, and later requests wait for the next turn", () => {
  const scene = new Scene();
  for (let i = 1; i <= 7; i++) scene.ask(`a${i}`);
  assert.equal(scene.done.join(" "), "a1 a2");
  assert.equal(scene.next(), "a3 a4");
  scene.ask("a8");
  assert.equal(scene.next(), "a5 a6", "those that came before go first");
  assert.equal(scene.next(), "a7 a8");
  assert.equal(scene.turns.clientCount, 0);
  scene.done = [];
  scene.ask("a9");
  assert.deepEqual(scene.done, ["a9"], "at once again");
});

test("queued requests get more time in a turn with more other work, up to a limit", () => {
  const scene = new Scene();
  for (let i = 1; i <= 200; i++) scene.ask(`a${i}`);
  const servedBeside = (otherMs: number): number => {
    scene.world.nowMs += otherMs;
    return scene.next().split(" ").length;
  };
  assert.deepEqual([0, 4, 10, 1000, 0].map(servedBeside), [2, 12, 30, 30, 2]);
});

test("time in which other processes have the CPU does not count", () => {
  const scene = new Scene();
  let elsewhereMs = 0;
  Object.assign(scene.world, { cpuTimeMs: () => scene.world.nowMs - elsewhereMs });
  const pause = (): void => {
    scene.world.nowMs += 50;
    elsewhereMs += 50;
  };
  for (let i = 1; i <= 50; i++) scene.ask(`a${i}`);
  scene.onWork = pause;
  scene.world.nowMs += 4;
  pause();
  assert.equal(scene.next().split(" ").length, 12);
});

test("a client with hundreds of queued requests does not delay other clients", () => {
  const scene = new Scene();
  for (let i = 1; i <= 500; i++) scene.ask(`a${i}`);
  scene.ask("b1");
  scene.ask("c1");
  scene.ask("b2");
  assert.equal(scene.next(), "a3 b1");
  assert.equal(scene.next(), "c1 a4");
  scene.ask("c2");
  assert.equal(scene.next(), "b2 a5", "clients take turns");
  assert.equal(scene.next(), "c2 a6");
});

test("a call cancelled while queued costs no time and retains no memory", () => {
  const scene = new Scene();
  scene.ask("b1");
  scene.ask("b2");
  const calls = Array.from({ length: 1000 }, (_, i) => scene.ask(`a${i}`, 30_000));
  scene.ask("a last", 30_000);
  for (const call of calls) call.cancel();
  // This request would not fit if the cancelled requests were still counted.
  const large = scene.ask("b large", 40 * 1024 * 1024);
  assert.equal(large.isOpen, true);
  assert.equal(scene.next(), "a last b large");
  assert.equal(scene.turns.clientCount, 0);
});

test("a client that queues too many bytes is rejected, which leaves capacity for others", () => {
  const scene = new Scene();
  scene.ask("x1");
  scene.ask("x2");
  const calls = Array.from({ length: 64 }, (_, i) => scene.ask(`a${i}`, 1024 * 1024));
  assert.equal(calls.filter(({ isOpen }) => isOpen).length, 32);
  assert.equal(calls.at(-1)!.status!.message, "etcdserver: too many requests");
  assert.equal(scene.ask("b1", 1024 * 1024).isOpen, true);
});

test("queued requests fail when the member stops", () => {
  const scene = new Scene();
  const calls = ["a1", "a2", "a3", "b1"].map((name) => scene.ask(name));
  scene.turns.stop();
  assert.deepEqual(
    calls.map(({ status }) => status!.message),
    ["", "", "etcdserver: server stopped", "etcdserver: server stopped"],
  );
  assert.equal(scene.next(), "");
});
