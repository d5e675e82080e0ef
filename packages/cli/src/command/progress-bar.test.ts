import assert from "node:assert/strict";
import { test } from "node:test";
import { ManualPlatform } from "@quorate/platform/simulated";
import { ProgressBar, renderProgress } from "./progress-bar.ts";

test("the bar fills the terminal's width, and its arrow disappears when the work is done", () => {
  assert.equal(renderProgress(0, 3, 0, 40, false), "0 / 3 [____________________] 0.00% ? p/s");
  assert.equal(renderProgress(1, 3, 2.4, 40, false), "1 / 3 [------>____________] 33.33% 2 p/s");
  assert.equal(renderProgress(3, 3, 1, 40, false), "3 / 3 [----------------->] 100.00% 1 p/s");
  assert.equal(renderProgress(3, 3, 1, 40, true), "3 / 3 [------------------] 100.00% 1 p/s");
  assert.equal(renderProgress(3, 3, 1, 12, true), "3 / 3  100.0");
});

test("in a terminal each frame overwrites the previous one; otherwise frames are appended", () => {
  for (const columns of [40, null]) {
    const platform = new ManualPlatform();
    const written: string[] = [];
    const screen = { columns, write: (text: string) => void written.push(text) };
    const bar = new ProgressBar(2, () => 1, screen, { clock: platform, timers: platform });
    platform.pass(200);
    bar.finish();
    platform.pass(1000);
    assert.equal(written.length, 2);
    assert.equal(written[0]!.startsWith("\r"), columns !== null);
    assert.equal(written[1]!.endsWith("\n"), columns !== null);
  }
});
