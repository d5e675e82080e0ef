import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { ioTimeout } from "./io-timeout.ts";
import { ManualPlatform } from "./simulated.ts";

test("a timeout fires once when its delay has passed, unless it was cancelled on the way", () => {
  const platform = new ManualPlatform();
  const [kept, cancelled] = [mock.fn(), mock.fn()];
  ioTimeout(platform, 2000, kept);
  const timer = ioTimeout(platform, 2000, cancelled);
  platform.pass(1999);
  assert.equal(kept.mock.callCount(), 0);
  timer.cancel();
  platform.pass(1);
  assert.deepEqual([kept.mock.callCount(), cancelled.mock.callCount(), platform.timerCount], [1, 0, 0]);
});

test("a pause of the process uses up only a quarter of a timeout", () => {
  const platform = new ManualPlatform();
  const fire = mock.fn();
  ioTimeout(platform, 2000, fire);
  platform.nowMs += 60_000;
  platform.pass(1499);
  assert.equal(fire.mock.callCount(), 0);
  platform.pass(1);
  assert.equal(fire.mock.callCount(), 1);
});
