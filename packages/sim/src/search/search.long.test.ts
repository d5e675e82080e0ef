import assert from "node:assert/strict";
import { test } from "node:test";
import { RawNode } from "@quorate/raft";
import { formatRunSpec, parseRunSpec } from "../engine/run-spec.ts";
import { simulate } from "../simulation.ts";
import { Search } from "./search.ts";
import { shrink } from "./shrink.ts";

test("a search branches from situations of earlier runs, and the same seed gives the same runs", async () => {
  const runs: string[][] = [[], []];
  for (const names of runs) {
    const search = new Search(5, true, ["elections"]);
    for (let i = 0; i < 2; i++) names.push(formatRunSpec((await search.next()).spec));
  }
  assert.deepEqual(runs[0], runs[1]);
  assert.ok(
    runs[0]!.some((name) => name.includes("/")),
    `${runs[0]}`,
  );
});

test("a failing run shrinks to a few steps that are all necessary, and its run spec replays it", async (t) => {
  // The injected bug triggers when a follower lags so far that it needs a snapshot.
  t.mock.method(RawNode.prototype, "reportSnapshot", () => assert.fail("planted"));
  const search = new Search(1, true, ["elections"]);
  let failure = await search.next();
  while (failure.violation === null) failure = await search.next();
  const small = await shrink(failure, () => true);
  assert.ok(small.steps.length * 4 < failure.steps.length, `${small.steps.length} of ${failure.steps.length} steps`);

  const spec = parseRunSpec(formatRunSpec(small.spec))!;
  assert.match((await simulate(spec)).violation?.message ?? "", /planted/);
  for (const { actor, number } of small.steps) {
    const only = new Map(spec.only).set(
      actor,
      spec.only!.get(actor)!.filter((each) => each !== number),
    );
    assert.equal((await simulate({ ...spec, only })).violation, null, `without ${actor}.${number}`);
  }
});
