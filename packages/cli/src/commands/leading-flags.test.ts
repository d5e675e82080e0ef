import assert from "node:assert/strict";
import { test } from "node:test";
import { withCommandFirst } from "./leading-flags.ts";

function reordered(line: string): string {
  return withCommandFirst(line.split(" ")).join(" ");
}

test("the command moves before global flags, and their values are never taken for it", () => {
  assert.equal(reordered("--endpoints=X get k"), "get --endpoints=X k");
  assert.equal(reordered("--user del --hex -wjson get k"), "get --user del --hex -wjson k");
  assert.equal(reordered("--dial-timeout 5 history k"), "history --dial-timeout 5 k");
  assert.equal(reordered("--client-file f exec -- ls -l"), "exec --client-file f -- ls -l");
  assert.equal(reordered("--endpoints X cluster --user a status"), "cluster status --endpoints X --user a");
  assert.equal(reordered("-w table snapshot status f"), "snapshot status -w table f");
});

test("nothing moves past a flag that is not global", () => {
  for (const line of ["--help get", "--version", "--hex --prefix get del", "--endpoints get", "--hex -- get"]) {
    assert.equal(reordered(line), line);
  }
});
