import assert from "node:assert/strict";
import { test } from "node:test";
import { hasPrinted, stepsOf } from "./page.ts";

test("a page is read as commands with their output, interrupts, programs and files", () => {
  const page = [
    "```console\n$ a \\\n  b\none\ntwo\n$ c\n^C\n```\n",
    "```\nnot for typing\n```\n",
    "```js\nrun();\n```\n",
    "```yaml\n# x.yaml\nname: a\n```\n",
    "```js\n// x.mjs\nrun();\n```\n",
    "<!-- Ctrl-C -->\n",
  ];
  assert.deepEqual(stepsOf(page.join("\ntext\n\n")), [
    { kind: "command", text: "a \\\n  b", output: ["one", "two"] },
    { kind: "command", text: "c", output: [] },
    { kind: "interrupt" },
    { kind: "program", language: "js", text: "run();\n" },
    { kind: "file", name: "x.yaml", text: "# x.yaml\nname: a\n" },
    { kind: "file", name: "x.mjs", text: "// x.mjs\nrun();\n" },
    { kind: "interrupt" },
  ]);
});

test("output matches despite different IDs and times, but not with any other different word", () => {
  const shown = ["lease 694da202302cc207 granted (60s)", "...", "ready after 0.9 s."];
  assert.ok(hasPrinted("lease 1234567890abcdef granted (60s)\nx\ny\nready after 12.75 s.\n", shown));
  assert.ok(!hasPrinted("lease 1234567890abcdef granted (61s)\nx\nready after 12.75 s.\n", shown));
  assert.ok(!hasPrinted("ready after 12.75 s.\nlease 1234567890abcdef granted (60s)\nx\n", shown));
});

test('matching a long log is fast, however many "..." the page uses', { timeout: 10_000 }, () => {
  assert.ok(!hasPrinted("a b c\n".repeat(20_000), ["...a...b...c...d..."]));
});
