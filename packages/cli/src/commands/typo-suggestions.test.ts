import assert from "node:assert/strict";
import { test } from "node:test";
import { suggestionFor } from "./typo-suggestions.ts";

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
  for (const [typed, meant] of Object.entries(likely)) assert.equal(suggestionFor(typed), meant, typed);
});

test("Consul's kv commands suggest their Quorate equivalents", () => {
  assert.equal(suggestionFor("kv", "delete"), "quorate del");
  assert.equal(suggestionFor("kv"), null);
});

test("commands for snapshot files suggest quorate utl", () => {
  assert.equal(suggestionFor("snapshot", "restore"), "quorate utl snapshot restore");
});
