/** Runs the command that a page suggests, as a user who pastes it into a shell. */
import assert from "node:assert/strict";
import { CTL_TIMEOUTS, MAIN, NODE, RunningCommand } from "../harness/processes.ts";
import { pathOf } from "../harness/programs.ts";
import type { Page } from "./browser.ts";

/** Waits for a command that names its endpoints, adds `flags` to it, and resolves with its output. It must succeed. */
export async function runSuggestedCommand(page: Page, ...flags: readonly string[]): Promise<string> {
  await page.untilText("--endpoints=http");
  const command = await page.run<string>(
    `[...document.querySelectorAll(".command")].map((each) => each.textContent).find((text) => text.startsWith("quorate "))`,
  );

  const quorate = `quorate() { "$NODE" "$MAIN" "$1" ${[...CTL_TIMEOUTS, ...flags].join(" ")} "\${@:2}"; }`;
  const shell = new RunningCommand(pathOf("bash"), ["-c", `${quorate}; ${command}`], {
    env: { ...process.env, NODE, MAIN },
  });
  const { code, stdout, stderr } = await shell.end();
  assert.equal(code, 0, `${command}: ${stderr}`);
  return stdout;
}
