import assert from "node:assert/strict";
import { test } from "node:test";
import type { CommandGroup } from "./command.ts";
import { candidatesFor, formatCandidates } from "./completion.ts";
import { flag } from "./flags.ts";

const get = {
  name: "get",
  summary: "Gets",
  flags: [{ ...flag("order", "string", "how"), choices: ["UP", "DOWN"] }, flag("prefix", "bool", "many", "", "p")],
  run: () => {},
};
const ROOT: CommandGroup = {
  name: "",
  summary: "",
  commands: [get, { name: "lease", summary: "Leases", commands: [{ ...get, name: "list" }] }],
};
const GLOBAL = [{ ...flag("write-out", "string", "", "", "w"), choices: ["json"] }];

function offered(...words: string[]): string {
  return formatCandidates(candidatesFor(ROOT, GLOBAL, words), false).out;
}

test("completion suggests commands, flags that are not yet given, and flag values", () => {
  assert.equal(offered(""), "get\nhelp\nlease\n:4\n");
  assert.equal(offered("-w", "json", "lease", ""), "list\n:4\n");
  assert.equal(offered("get", "--prefix", "-"), "--help\n-h\n--order\n:4\n");
  assert.equal(offered("get", "--order="), "UP\nDOWN\n:0\n");
  assert.equal(offered("get", "-w", ""), "json\n:0\n");
  // There are no candidates for keys, or for arguments after `--`.
  for (const words of [
    ["get", ""],
    ["get", "--", "-"],
    ["nonsense", ""],
  ])
    assert.equal(offered(...words), ":0\n");
});

test("Quorate's completion scripts also get global flags, and flags where nothing else can follow", () => {
  const lines = (...words: string[]): string =>
    candidatesFor(ROOT, GLOBAL, words, true).lines.join("\n").replace(/\t.*/gm, "");
  assert.equal(lines("get", "--w"), "--write-out");
  assert.equal(lines("get", "--order", "UP", ""), "--help\n--prefix");
  assert.equal(lines("get", "--order", ""), "UP\nDOWN");
});

test("a candidate's description follows a tab", () => {
  assert.equal(formatCandidates(candidatesFor(ROOT, GLOBAL, ["g"]), true).out, "get\tGets\n:4\n");
});
