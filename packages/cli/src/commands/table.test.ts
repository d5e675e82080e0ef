import assert from "node:assert/strict";
import { test } from "node:test";
import { COMPLETION_REQUEST } from "../command/command.ts";
import { captureOutput } from "../command/testing/captured-output.ts";
import { dispatch } from "./dispatch.ts";
import { COMMANDS, guesses, SHORT_COMMANDS } from "./table.ts";
import { suggestionFor } from "./unknown-command.ts";

test("an unknown command gets a suggestion", () => {
  const likely: Readonly<Record<string, string | null>> = {
    sevre: "quorate serve",
    serv: "quorate serve",
    start: "quorate serve",
    "--name": "quorate serve --name",
    clutser: "quorate cluster up",
    stats: "quorate cluster status",
    "--endpoints=a:2379": "quorate ctl --endpoints=a:2379",
    snapshto: "quorate snapshot",
    verison: "quorate version",
    gett: "quorate get",
    pu: "quorate put",
    lo: "quorate lock",
    mem: "quorate member",
    us: "quorate ctl user",
    alarm: "quorate ctl alarm",
    list: "quorate ls",
    session: "quorate lease",
    frobnicate: null,
    "": null,
  };
  for (const [typed, meant] of Object.entries(likely)) assert.equal(suggestionFor(guesses(), typed), meant, typed);
});

test("Consul's kv commands suggest their Quorate equivalents", () => {
  assert.equal(suggestionFor(guesses(), "kv", "delete"), "quorate del");
  assert.equal(suggestionFor(guesses(), "kv"), null);
});

test("commands for snapshot files suggest quorate utl", () => {
  assert.equal(suggestionFor(guesses(), "snapshot", "restore"), "quorate utl snapshot restore");
});

/** Resolves with the completion candidates for a line, without their descriptions. */
async function complete(line: string): Promise<string[]> {
  using printed = captureOutput();
  await dispatch([COMPLETION_REQUEST, ...line.split(" ")], "quorate");
  return printed.stdout
    .split("\n")
    .slice(0, -2)
    .map((each) => each.replace(/\t.*/, ""));
}

test("each command completes its own flags", async () => {
  const cases = {
    "serve --initial-cluster-": "--initial-cluster-state --initial-cluster-token",
    // Quorate ignores this flag, so it is not suggested.
    "serve --max-w": "",
    "cluster st": "start status stop",
    "cluster up --members 3 --": "--base-port --data-dir --help --observers --restart --server --verbose",
    "cluster status -w ": "table json",
    "cluster up -- --initial-": "--initial-election-tick-advance",
    "exec --lo": "--lock",
    "exec --lock a --on": "--once-per",
    "exec --lock a --endp": "--endpoints",
    "utl snapshot restore --bump": "--bump-revision",
    "ctl get --endp": "--endpoints",
    s: "serve snapshot space",
  };
  for (const [line, candidates] of Object.entries(cases)) assert.equal((await complete(line)).join(" "), candidates);
});

test("every command of ctl can be suggested, and every second word in the table exists", async () => {
  const ofCtl = await complete("ctl ");
  const guessed = guesses().flatMap(([, words]) => words);
  assert.deepEqual(
    ofCtl.filter((name) => !guessed.includes(name)),
    [],
  );
  assert.deepEqual(
    SHORT_COMMANDS.filter(({ name }) => !ofCtl.includes(name)),
    [],
  );

  for (const { name, entries = [] } of COMMANDS.filter(({ entries }) => entries !== undefined)) {
    const below = await complete(`${name} `);
    assert.deepEqual(
      entries.filter((entry) => !below.includes(entry.name)),
      [],
      name,
    );
  }
});
