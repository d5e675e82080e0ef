import assert from "node:assert/strict";
import { PassThrough } from "node:stream";
import { test } from "node:test";
import { runAdminCommand } from "../commands/admin-commands.ts";
import { COMMANDS } from "../commands/cluster/cluster.ts";
import { offerForCluster } from "../commands/cluster/shell-completion.ts";
import { ctl } from "../commands/ctl/ctl.ts";
import { completeServeFlags } from "../commands/serve-completion.ts";
import { COMPLETION_REQUEST } from "../commands/table.ts";
import { utl } from "../commands/utl/utl.ts";
import type { CommandIo } from "../session/session.ts";
import type { CommandGroup } from "./command-tree.ts";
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

const printed: string[] = [];
const output = { stdout: (text: string) => void printed.push(text), stderr: () => {} };
const io: CommandIo = {
  environment: {},
  stdin: new PassThrough(),
  showsHints: false,
  isInteractive: false,
  progress: { columns: null, write: output.stderr },
  out: (bytes) => output.stdout(String(bytes)),
  err: output.stderr,
  askPassword: async () => "",
};

/** Returns the completion candidates without their descriptions. */
async function candidatesFrom(answer: () => unknown): Promise<string> {
  printed.length = 0;
  await answer();
  const lines = printed.join("").split("\n").slice(0, -2);
  return lines.map((line) => line.replace(/\t.*/, "")).join(" ");
}

test("each subcommand completes its own flags", async () => {
  const cluster = (...words: string[]): (() => void) => {
    return () => offerForCluster(words, COMMANDS, output);
  };
  const cases: readonly (readonly [() => unknown, string])[] = [
    [() => completeServeFlags(["--initial-cluster-"], [], output), "--initial-cluster-state --initial-cluster-token"],
    // Quorate ignores this flag, so it is not suggested.
    [() => completeServeFlags(["--max-w"], [], output), ""],
    [cluster("st"), "start status stop"],
    [cluster("up", "--members", "3", "--"), "--base-port --data-dir --help --observers --restart --server --verbose"],
    [cluster("status", "-w", ""), "table json"],
    [cluster("up", "--", "--initial-"), "--initial-election-tick-advance"],
    [() => runAdminCommand("exec", [COMPLETION_REQUEST, "--lo"], io), "--lock"],
    [() => runAdminCommand("exec", [COMPLETION_REQUEST, "--lock", "a", "--on"], io), "--once-per"],
    [() => runAdminCommand("exec", [COMPLETION_REQUEST, "--lock", "a", "--endp"], io), "--endpoints"],
    [() => utl([COMPLETION_REQUEST, "snapshot", "restore", "--bump"], output), "--bump-revision"],
    [() => ctl([COMPLETION_REQUEST, "get", "--endp"], "quorate ctl", io), "--endpoints"],
    [() => ctl([COMPLETION_REQUEST, "s"], "quorate", io), "serve snapshot space"],
  ];
  for (const [answer, candidates] of cases) assert.equal(await candidatesFrom(answer), candidates);
});
