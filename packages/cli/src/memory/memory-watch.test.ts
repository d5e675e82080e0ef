import assert from "node:assert/strict";
import { test } from "node:test";
import type { MemoryReading } from "@quorate/server/memory-gauge";
import { MemoryWatch, type WatchedProcess } from "./memory-watch.ts";

const MIB = 1024 * 1024;

/** A command in a container of 256 MiB. */
class Command implements WatchedProcess {
  readonly watch: MemoryWatch = new MemoryWatch(this);
  memberMiB = 150;
  liveMiB = 20;
  garbageMiB = 0;
  printed = "";
  hasExited = false;
  #nowMs = 0;

  sharesLimitWithMember = (): boolean => this.memberMiB > 0;
  residentBytes = (): number => (this.liveMiB + this.garbageMiB) * MIB;
  heapBytes = (): number => this.residentBytes();
  sleep = async (): Promise<void> => {};

  async readMemory(): Promise<MemoryReading> {
    const freeBytes = (256 - this.memberMiB) * MIB - this.residentBytes();
    return { freeBytes, limitBytes: 256 * MIB, limitedBy: "container" };
  }

  monotonicMs(): number {
    this.#nowMs += 10;
    return this.#nowMs;
  }

  collectGarbage(): void {
    this.garbageMiB = 0;
  }

  printError(text: string): void {
    this.printed += text;
  }

  exitWithError(): void {
    this.hasExited = true;
  }

  /** After one measurement, it does not return to the event loop. */
  async allocate(kind: "liveMiB" | "garbageMiB", sizeMiB: number): Promise<void> {
    await this.watch.measure();

    for (let i = 0; i < sizeMiB && !this.hasExited; i++) {
      this[kind]++;
      this.watch.check();
    }
  }
}

test("any amount of garbage fits", async () => {
  const command = new Command();
  await command.allocate("garbageMiB", 1000);
  assert.equal(command.printed, "");
});

test("a command that does not fit exits before the memory is used up, and says what to do", async () => {
  const command = new Command();
  await command.allocate("liveMiB", 1000);
  assert.ok(command.hasExited);
  assert.match(command.printed, /15 MiB of 256 MiB are left.*nothing was changed\nRun the command outside/);
});

test("a command exits even if its error cannot be printed", async () => {
  const command = new Command();
  command.printError = () => assert.fail("EPIPE");
  await command.allocate("liveMiB", 1000);
  assert.ok(command.hasExited);
});

test("a command is not stopped after the watch has ended", async () => {
  const command = new Command();
  command.watch.end();
  await command.allocate("liveMiB", 1000);
  assert.equal(command.printed, "");
});

test("the end of a running watch collects the garbage", async () => {
  const command = new Command();
  await command.allocate("garbageMiB", 5);

  const running = command.watch.run();
  command.watch.end();
  assert.equal(command.garbageMiB, 0);
  await running;
});

test("a command without a member is not stopped, nor is a small one beside a full member", async () => {
  const alone = Object.assign(new Command(), { memberMiB: 0 });
  await alone.allocate("liveMiB", 1000);
  assert.equal(alone.printed, "");

  const small = Object.assign(new Command(), { memberMiB: 230 });
  await small.allocate("liveMiB", 5);
  assert.equal(small.printed, "");
});

test("writes may use a part of the reserve, and are then stopped without an exit", async (t) => {
  const command = new Command();
  const stop = t.mock.fn();
  await command.allocate("liveMiB", 70);
  command.watch.beginWrites(stop);

  command.memberMiB += 6;
  await command.watch.measure();
  assert.equal(stop.mock.callCount(), 0);

  command.memberMiB += 6;
  await command.watch.run();
  assert.deepEqual([stop.mock.callCount(), command.hasExited], [1, false]);
  assert.match(command.printed, /nothing more is written/);
});

test("what a command allocates during a measurement is counted once", async () => {
  const command = new Command();
  await command.watch.measure();

  const measure = command.readMemory.bind(command);
  command.readMemory = () => {
    command.liveMiB += 50;
    return measure();
  };
  await command.watch.measure();
  assert.equal(command.printed, "");
});

test("memory that is required in advance must fit beside the reserve, unless it is little or there is no member", async () => {
  for (const [memberMiB, requiredMiB, hasExited] of [
    [150, 70, false],
    [150, 71, true],
    [230, 7, false],
    [0, 1000, false],
  ] as const) {
    const command = Object.assign(new Command(), { memberMiB });
    await command.watch.require(requiredMiB * MIB);
    assert.equal(command.hasExited, hasExited, `${requiredMiB} MiB`);
    assert.equal(command.printed.includes("nothing was changed"), hasExited);
  }
});

test("garbage is collected while a response arrives, and even a full container does not stop the command", async () => {
  const command = new Command();
  const { promise, resolve } = Promise.withResolvers<string>();
  let garbageMiBMax = 0;
  command.sleep = async () => {
    command.liveMiB++;
    command.garbageMiB += 3;
    garbageMiBMax = Math.max(garbageMiBMax, command.garbageMiB);
    if (command.liveMiB === 100) resolve("response");
  };

  await command.watch.measure();
  assert.equal(await command.watch.limitGarbageDuring(promise), "response");
  assert.ok(garbageMiBMax <= 25, `${garbageMiBMax} MiB`);
  assert.equal(command.printed, "");

  await assert.rejects(command.watch.limitGarbageDuring(Promise.reject(new Error("no leader"))), /no leader/);
});
