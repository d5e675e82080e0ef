/** Uses the playground's page in a real browser. */
import assert from "node:assert/strict";
import { before, describe, it } from "node:test";
import { gzipSync } from "node:zlib";
import type { Edit } from "../../packages/sim/mutants/mutant.ts";
import { type Page, withPage } from "../../tests/console/browser.ts";
import { without } from "../../tests/harness/programs.ts";
import { type ServedPlayground, servePlayground } from "./testing/served-playground.ts";

const STEPS = [
  ["Write a key", "so the write was acknowledged"],
  ["Kill the leader", "and accepts writes without"],
  ["Write in a minority", "never acknowledged it"],
  ["Cut all power", "recovered from their disks"],
] as const;

/** A restarted member drops the WAL entries that its database lacks. Unlike a missing fsync, this always loses a write. */
const SKIPS_REPLAY: Edit = {
  file: "member/src/startup/open-member.ts",
  find: "const identity = decodeIdentity(replay.metadata);",
  put: `const identity = decodeIdentity(replay.metadata);
    replay.entries = replay.entries.filter((entry) => entry.index <= used.flushedIndex);
    replay.lastIndex = used.flushedIndex;
    replay.hardState &&= { ...replay.hardState, commit: used.flushedIndex };`,
};

/** Opens the page at the highest speed. It starts paused, as it does for a visitor who prefers reduced motion. */
async function open(page: Page, { url }: ServedPlayground): Promise<void> {
  await page.send("Emulation.setEmulatedMedia", { features: [{ name: "prefers-reduced-motion", value: "reduce" }] });
  await page.open(url);
  await page.untilText("Everything is well");
  await pressOn(page, "Speed", "End");
}

/** Reaches a control with the Tab key alone, and presses a key on it. */
async function pressOn(page: Page, name: string, key = "Enter"): Promise<void> {
  const focused = (): Promise<string> =>
    page.run("document.activeElement.ariaLabel ?? document.activeElement.textContent");
  for (let count = 0; (await focused()) !== name; count++) {
    assert.ok(count < 100, `Tab does not reach "${name}"`);
    await page.press("Tab");
  }
  await page.press(key);
}

describe("the playground's page", { skip: without("chromium") }, () => {
  let served: ServedPlayground;
  before(async () => {
    served = await servePlayground();
  });

  it("is at most 1 MB compressed, with the licenses of its libraries", (context) => {
    const sizeBytes = [...served.files.values()].reduce((sum, file) => sum + gzipSync(file).length, 0);
    context.diagnostic(`${sizeBytes} bytes`);
    assert.ok(sizeBytes <= 1_000_000);
    const notices = String(served.files.get("THIRD-PARTY-NOTICES.txt"));
    for (const name of ["buffer", "@noble/hashes", "crc-32", "pathe"]) assert.ok(notices.includes(`\n${name} `), name);
  });

  it("walks the four steps by clicks, on a phone", () =>
    withPage(
      async (page) => {
        await open(page, served);
        for (const [title, outcome] of STEPS) {
          await page.click(`${title} →`, "button");
          await page.untilText(outcome);
        }
        await page.untilText("3 writes acknowledged 0 lost");
        await page.untilText("get last-write last-write safe");
        await page.untilText("type npm start in a checkout");
        await page.click("Power off m2");
        await page.untilText("degraded");
        assert.equal(await page.run("document.documentElement.scrollWidth"), 360);
      },
      { width: 360, height: 740 },
    ));

  it("walks the four steps and injects faults by keyboard, with a witness", () =>
    withPage(async (page) => {
      await open(page, served);
      await pressOn(page, "Kind of cluster", "ArrowDown");
      await page.untilText("2 voting members and a witness");
      for (const [title, outcome] of STEPS) {
        await pressOn(page, `${title} →`);
        await page.untilText(outcome);
      }
      await page.untilText("3 writes acknowledged 0 lost");
      for (const [name, effect] of [
        ["Kill m1", "m1 killed"],
        ["Pause m2", "m2 paused"],
        ["Cut the link between m1 and m2", "network partition"],
      ] as const) {
        await pressOn(page, name);
        await page.untilText(effect);
        await page.press("Enter");
        await page.untilText("Everything is well");
      }
    }));

  it("steps to the next message, keeps typed markup as text, and follows the site's theme", () =>
    withPage(async (page) => {
      await open(page, served);
      await page.untilText("0.00 s");
      await page.click("Step", "button");
      await page.untilText(/Heartbeat/);
      await page.click("Resume time");
      for (const line of ["watch <u>k</u> --rev 1", "put <u>k</u> <u>v</u>"]) {
        await page.type("Command", line);
        await page.press("Enter");
      }
      await page.untilText(/PUT\n<u>k<\/u>\n<u>v<\/u>/);
      assert.equal(await page.run("document.querySelectorAll('u').length"), 0);
      await page.untilNoText("Stop put");
      await page.press("Control+c");
      await page.untilNoText("Stop watch");
      await page.run("localStorage.setItem('vitepress-theme-appearance', 'dark')");
      await page.open(served.url);
      assert.equal(await page.run("getComputedStyle(document.body).colorScheme"), "dark");
    }));

  it("fills in the sample transaction line by line, shows 16 lines, and labels the indexes of a killed member's log", () =>
    withPage(
      async (page) => {
        await open(page, served);
        await page.click("Resume time");
        await page.click("put", "button");
        await page.press("Enter");
        await page.untilText("1 write acknowledged");
        await page.click("txn", "button");
        for (const shown of [
          "compares:",
          '"green"',
          "success requests",
          "color blue",
          "failure requests",
          "get color",
          "SUCCESS",
        ]) {
          await page.press("Enter");
          await page.untilText(shown);
        }
        assert.ok(await page.run("output.clientHeight >= 16 * parseFloat(getComputedStyle(output).lineHeight)"));
        for (const [example, shown] of [
          ["del", "3 writes acknowledged"],
          ["history", "deleted"],
          ["undelete", "Put back 1 key"],
          ["cluster", "ENDPOINT"],
        ] as const) {
          await page.click(example, "button");
          await page.press("Enter");
          await page.untilText(shown);
        }
        await page.click("Kill m2");
        await page.untilText(/m2\s+killed\s+term \d+\s+entries 1–\d+ on disk[\s\d]+#\d+\s+#\d+/);
      },
      { width: 1280, height: 720 },
    ));

  it("returns the focus to the prompt when the input ends", () =>
    withPage(async (page) => {
      await open(page, served);
      await page.type("Command", "put a");
      await page.press("Enter");
      await page.untilText("Stop put a");
      await pressOn(page, "Ctrl-D");
      await page.untilNoText("Stop put a");
      assert.equal(await page.run("document.activeElement.id"), "line");
    }));

  it("counts the write that an injected bug loses", () =>
    withPage(async (page) => {
      await open(page, await servePlayground([SKIPS_REPLAY]));
      await page.click("Step 4");
      await pressOn(page, "Cut all power →");
      await page.untilText("An oracle has found a bug. nothing-lost");
      await page.untilText("1 write acknowledged 1 lost");
    }));
});
