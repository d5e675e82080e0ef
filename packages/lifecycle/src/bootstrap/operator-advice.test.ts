import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import test from "node:test";
import type { Member } from "@quorate/membership";
import { addAdvice, replaceAdvice, returnAdvice } from "./operator-advice.ts";

function member(id: bigint, more: Partial<Member> = {}): Member {
  const own = { name: `m${id}`, peerUrls: [`http://h${id}:2380`], clientUrls: [`http://h${id}:2379`] };
  return { id, isLearner: false, ...own, ...more };
}
const own = { name: "m3", peerUrls: ["http://h3:2380"] };

test("a lost learner is added as a learner", () => {
  const members = [member(1n), member(3n, { isLearner: true })];
  assert.match(
    replaceAdvice(own, 3n, members),
    /: quorate ctl --endpoints=http:\/\/h1:2379 member remove 3 && quorate ctl \S+ member add --learner --peer-urls=http:\/\/h3:2380 m3;/,
  );
});

test("the single command is suggested before the manual procedure", () => {
  const others = [member(1n), member(2n)];
  assert.match(
    replaceAdvice(own, 3n, [...others, member(3n)]),
    /run: quorate cluster replace 3 --endpoints=http:\/\/h1:2379,http:\/\/h2:2379; .* member remove/,
  );
  assert.match(returnAdvice(own, others, "its log"), /"quorate cluster resize" .* member add/);
});

test("if the other voters have no quorum, no command is suggested that would need one", () => {
  const advice = replaceAdvice(own, 3n, [member(1n), member(3n)]);
  assert.match(advice, /"quorate cluster rescue" .* --force-new-cluster/);
  assert.doesNotMatch(advice, /member remove/);
});

// covers: MB-19
test("deleting data is not advised when only peers report the removal, since they may have run --force-new-cluster", () => {
  const others = [member(1n), member(2n)];
  assert.match(returnAdvice(own, others, "its log"), /, remove its data directory, run: /);
  const advice = returnAdvice(own, others, "others");
  assert.match(advice, /keep its data directory; .*, move its data directory away, run: /);
  assert.doesNotMatch(advice, /remove its data/);
});

test("a name is a single word of the command, whatever characters it has", () => {
  const odd = { ...own, name: "-a b'; $(exit 9) `x`" };
  const command = /running: quorate ctl (.*); then start/.exec(addAdvice(odd, [member(1n)]))?.[1];
  const words = execFileSync("sh", ["-c", `printf '%s\\n' ${command}`], { encoding: "utf8" })
    .trimEnd()
    .split("\n");
  assert.deepEqual(words.slice(-2), ["--", odd.name]);
});

test("a member that the cluster knows is told the right --initial-cluster", () => {
  const members = [member(1n), member(3n, { name: "" })];
  assert.equal(
    addAdvice(own, members),
    "the cluster's members are --initial-cluster=m1=http://h1:2380,m3=http://h3:2380",
  );
});

test("with a witness, a rescue is advised for a wiped member only if the other voter lacks its writes", () => {
  const advice = (view: object): string =>
    replaceAdvice(own, 3n, [member(1n), member(3n)], "nothing", { problem: null, isEngaged: false, ...view });
  assert.match(advice({}), /quorate cluster replace 3 /);
  assert.match(advice({ lacksWritesOf: "3" }), /may lack acknowledged writes.*cluster rescue/);
  assert.doesNotMatch(advice({ problem: "unreachable" }), /rescue|cluster replace/);
});
