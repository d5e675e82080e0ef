import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { Intervals } from "@quorate/platform";
import { MachineClock, MachineTimers } from "./clock.ts";

test("the monotonic clock never goes back, the wall clock is the system's", () => {
  const clock = new MachineClock();
  let before = clock.monotonicMs();
  for (let i = 0; i < 1000; i++) {
    const now = clock.monotonicMs();
    assert.ok(now >= before);
    before = now;
  }
  const [earlierMs, wallMs, laterMs] = [Date.now(), clock.wallMs(), Date.now()];
  assert.ok(earlierMs <= wallMs && wallMs <= laterMs);
});

test("a timer fires once, later, and not after it was cancelled", async () => {
  const timers = new MachineTimers();
  const fired: string[] = [];
  await new Promise<void>((resolve) => {
    const cancelled = timers.after(1, () => fired.push("cancelled"));
    timers.after(0, () => fired.push("first"));
    timers.after(20, () => {
      fired.push("last");
      resolve();
    });
    assert.deepEqual(fired, []);
    cancelled.cancel();
    cancelled.cancel();
  });
  assert.deepEqual(fired, ["first", "last"]);
});

test("a timer of 50 days fires when they are over, and not if it was cancelled meanwhile", (context) => {
  context.mock.timers.enable({ apis: ["setTimeout"] });
  const timers = new MachineTimers();
  const fired: string[] = [];
  const delayMs = 50 * 86_400_000;
  timers.after(delayMs, () => fired.push("kept"));
  const cancelled = timers.after(delayMs, () => fired.push("cancelled"));
  const longest = 2 ** 31 - 1;
  context.mock.timers.tick(longest);
  context.mock.timers.tick(longest);
  context.mock.timers.tick(delayMs - 2 * longest - 1);
  assert.deepEqual(fired, []);
  cancelled.cancel();
  context.mock.timers.tick(1);
  assert.deepEqual(fired, ["kept"]);
});

/** Returns timers on a mocked clock, and a function that lets time pass in steps of a millisecond. */
function mockedTimers(context: TestContext) {
  context.mock.timers.enable({ apis: ["setTimeout", "Date"] });
  context.mock.method(performance, "now", () => Date.now());
  const pass = (ms: number) => {
    for (let i = 0; i < ms; i++) context.mock.timers.tick(1);
  };
  return { timers: new MachineTimers(), pass };
}

test("a timer with slack fires with the first other one after its delay, and else at the end of its slack", (context) => {
  const { timers, pass } = mockedTimers(context);
  const firedAt: Record<string, number> = {};
  const start = (name: string, delayMs: number, slackMs?: number) =>
    timers.after(delayMs, () => (firedAt[name] = Date.now()), slackMs);
  start("shared", 60, 100);
  start("exact", 100, 0);
  start("alone", 110, 100);
  start("apart", 150);
  start("cancelled", 120, 0).cancel();
  pass(300);
  assert.deepEqual(firedAt, { shared: 100, exact: 100, apart: 150, alone: 210 });
});

test("a timer that another cancels in their shared wake-up does not fire", (context) => {
  const { timers, pass } = mockedTimers(context);
  timers.after(10, () => second.cancel(), 0);
  const second = timers.after(10, () => assert.fail("it has fired"), 0);
  let isLastFired = false;
  timers.after(10, () => (isLastFired = true), 0);
  pass(10);
  assert.ok(isLastFired);
});

test("periodic tasks that began at different times wake the process only with the tick, which keeps its interval", (context) => {
  const { timers, pass } = mockedTimers(context);
  const intervals = new Intervals(timers);
  const [ticks, others]: [number[], number[]] = [[], []];
  intervals.every(100, () => ticks.push(Date.now()), 0);
  for (const intervalMs of [500, 500, 1000]) {
    pass(7);
    intervals.every(intervalMs, () => others.push(Date.now()));
  }
  pass(10_000);
  assert.deepEqual(
    ticks,
    Array.from({ length: 100 }, (_, i) => 100 * (i + 1)),
  );
  assert.ok(others.every((ms) => ticks.includes(ms)));
  assert.equal(others.length, 19 + 19 + 9);
});

test("once their timers are cancelled, nothing keeps the process alive", () => {
  const countTimeouts = () => process.getActiveResourcesInfo().filter((name) => name === "Timeout").length;
  const before = countTimeouts();
  const intervals = new Intervals(new MachineTimers());
  for (const intervalMs of [60_000, 1000]) intervals.every(intervalMs, () => {});
  assert.equal(countTimeouts(), before + 1);
  intervals.stop();
  assert.equal(countTimeouts(), before);
});

test("a delay of NaN is rejected", () => {
  assert.throws(() => new MachineTimers().after(Number.NaN, () => {}), RangeError);
});

test("the next turn comes after the microtasks of this one", async () => {
  const timers = new MachineTimers();
  const order: string[] = [];
  await new Promise<void>((resolve) => {
    timers.nextTurn(() => {
      order.push("turn");
      resolve();
    });
    queueMicrotask(() => order.push("microtask"));
    order.push("now");
  });
  assert.deepEqual(order, ["now", "microtask", "turn"]);
});
