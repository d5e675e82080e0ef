import { test } from "node:test";
import { Stage } from "./stage.ts";

test("a failed demo does not wait for Ctrl-C", async () => {
  const stage = new Stage(2379);
  const waiting = stage.untilInterrupted();
  await stage[Symbol.asyncDispose]();
  await waiting;
});
