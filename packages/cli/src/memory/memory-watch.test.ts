import assert from "node:assert/strict";
import { test } from "node:test";
import type { MemoryReading } from "@quorate/host/system/memory-gauge";
import { MemoryWatch, type WatchedProcess } from "./memory-watch.ts";

const MIB = 1024 * 1024;

/** A command beside a member, with 256 MiB for both. */
class Command implements WatchedProcess {
  readonly watch: MemoryWatch = new MemoryWatch(this);
  limitedBy: MemoryReading["limitedBy"] = "container";
  memberMiB = 150;
  liveMiB = 20;
  garbageMiB = 0;
  isGaugeBlind = false;

  printed = "";
  hasExited = false;
  hasVolunteered = false;
  searchCount = 0;
  /** The size at which the kernel refuses allocations. */
  limitMiB: number = Number.POSITIVE_INFINITY;

  #nowMs = 0;
  #timer: { readonly delayMs: number; readonly run: () => void } | null = null;

  residentBytes = (): number => (this.liveMiB + this.garbageMiB) * MIB;
  heapBytes = (): number => this.residentBytes();
  monotonicMs = (): number => this.#nowMs;

  isBesideMember(): boolean {
    this.searchCount++;
    return this.memberMiB > 0;
  }

  readMemory(): MemoryReading {
    const freeBytes = this.isGaugeBlind ? null : (256 - this.memberMiB) * MIB - this.residentBytes();
    return { freeBytes, limitBytes: 256 * MIB, limitedBy: this.limitedBy };
  }

  collectGarbage(): void {
    this.garbageMiB = 0;
  }

  limitGrowth(sizeBytes: number): void {
    this.limitMiB = (this.residentBytes() + sizeBytes) / MIB;
  }

  volunteerForKill(): void {
    this.hasVolunteered = true;
  }

  after(delayMs: number, run: () => void): void {
    this.#timer = { delayMs, run };
  }

  printError(text: string): void {
    this.printed += text;
  }

  exitWithError(): void {
    this.hasExited = true;
  }

  /** It does not return to the event loop. */
  allocate(kind: "liveMiB" | "garbageMiB", sizeMiB: number): void {
    for (let i = 0; i < sizeMiB && !this.hasExited; i++) {
      this[kind]++;
      this.#nowMs += 5;
      this.watch.check();
    }
  }

  wait(durationMs: number): void {
    const endMs = this.#nowMs + durationMs;
    while (this.#timer !== null && this.#nowMs < endMs) {
      const { delayMs, run } = this.#timer;
      this.#timer = null;
      this.#nowMs += delayMs;
      run();
    }
  }
}

function started(settings: Partial<Pick<Command, "limitedBy" | "memberMiB">> = {}): Command {
  const command = Object.assign(new Command(), settings);
  command.watch.start();
  return command;
}

test("any amount of garbage fits", () => {
  const command = started();
  command.allocate("garbageMiB", 1000);
  assert.equal(command.printed, "");
});

test("a command that does not fit exits before the memory is used up, and says what to do", () => {
  for (const limitedBy of ["container", "machine"] as const) {
    const command = started({ limitedBy });
    command.allocate("liveMiB", 1000);
    assert.ok(command.hasExited && command.hasVolunteered);
    assert.match(command.printed, /15 MiB of 256 MiB are left.*the command stops\nRun the command outside/);
  }
});

test("a command that calls nothing is stopped by the timer", () => {
  const command = started();
  command.liveMiB = 95;
  command.wait(25);
  assert.ok(command.hasExited);
});

test("in a container, the kernel limits a command from its start, and the limit follows the member", () => {
  const command = started();
  assert.equal(command.limitMiB, 256 - 150 - 4);

  for (const memberMiB of [200, 100]) {
    command.memberMiB = memberMiB;
    command.wait(100);
    assert.equal(command.limitMiB, 256 - memberMiB - 4);
  }
});

test("without a container, a small command does not even look for a member", () => {
  const command = started({ limitedBy: "machine" });
  command.allocate("liveMiB", 10);
  command.wait(1000);
  assert.deepEqual([command.searchCount, command.hasVolunteered, command.limitMiB], [0, false, Infinity]);
});

test("a command without a member is left alone, and a small one beside a full member is not stopped", () => {
  const alone = started({ memberMiB: 0 });
  alone.allocate("liveMiB", 1000);
  assert.deepEqual([alone.printed, alone.hasVolunteered, alone.limitMiB], ["", false, Infinity]);

  const small = started({ memberMiB: 225 });
  small.allocate("liveMiB", 5);
  assert.deepEqual([small.printed, small.hasVolunteered, small.limitMiB], ["", false, 25 + 16]);
});

test("while the gauge cannot look, its last reading holds", () => {
  const command = started();
  command.isGaugeBlind = true;
  command.allocate("liveMiB", 1000);
  assert.match(command.printed, /15 MiB of 256 MiB are left/);
});

test("in its last steps, a command's garbage is still collected, and only the kernel stops it", () => {
  const command = started();
  command.allocate("garbageMiB", 5);
  command.watch.beginLastSteps();
  assert.equal(command.garbageMiB, 0);

  command.allocate("liveMiB", 75);
  command.allocate("garbageMiB", 1000);
  assert.ok(command.garbageMiB <= 25, `${command.garbageMiB} MiB`);
  assert.equal(command.printed, "");
});

test("writes may use a part of the reserve, and are then stopped without an exit", (t) => {
  const command = started();
  const stop = t.mock.fn();
  command.allocate("liveMiB", 70);
  command.watch.beginWrites(stop);

  command.memberMiB += 6;
  command.wait(100);
  assert.equal(stop.mock.callCount(), 0);

  command.memberMiB += 6;
  command.wait(100);
  assert.deepEqual([stop.mock.callCount(), command.hasExited], [1, false]);
});

test("memory that is required in advance must fit beside the reserve, unless it is little or there is no member", () => {
  for (const [memberMiB, requiredMiB, hasExited] of [
    [150, 70, false],
    [150, 71, true],
    [230, 7, false],
    [0, 1000, false],
  ] as const) {
    const command = started({ memberMiB });
    command.watch.require(requiredMiB * MIB);
    assert.equal(command.hasExited, hasExited, `${requiredMiB} MiB`);
    assert.equal(command.printed.includes("nothing was changed"), hasExited);
  }
});
