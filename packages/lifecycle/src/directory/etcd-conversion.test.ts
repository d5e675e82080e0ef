import assert from "node:assert/strict";
import { test } from "node:test";
import { killAfter, Machine } from "../testing/crash-points.ts";
import { convert, filesOf, LAYOUTS, whoseIn } from "../testing/directory-scenarios.ts";
import { FENCE_NAME, finishConversion } from "./etcd-conversion.ts";
import { inspect } from "./inspect.ts";

const MEMBER = "/data/member";
const PLAIN = LAYOUTS["one volume"]!;
const ELSEWHERE = LAYOUTS["--wal-dir on another volume"]!;

test("a conversion is undone if etcd has run meanwhile, which is checked behind the fence", () => {
  const machine = new Machine(Object.entries(filesOf("etcd", MEMBER)));
  const isFenced = (): boolean => machine.exists(`${PLAIN.walDirectory}/${FENCE_NAME}`);
  const verify = (): void => {
    throw new Error(isFenced() ? "etcd has run" : "no fence");
  };
  assert.throws(() => convert(machine, PLAIN, "etcd", undefined, verify), /etcd has run/);
  assert.equal(inspect(machine, PLAIN).kind, "conversionUnfinished");
  finishConversion(PLAIN, machine.files);
  assert.equal(whoseIn(machine.image(), MEMBER), "etcd");
  assert.equal(isFenced(), false);
  assert.deepEqual(machine.readDirectory("/data"), ["member"]);
  assert.deepEqual(machine.readDirectory(MEMBER), ["snap", "wal"]);
  assert.equal(inspect(machine, PLAIN).kind, "etcd");
  convert(machine, PLAIN, "etcd");
  assert.equal(inspect(machine, PLAIN).kind, "member");
});

test("resuming without the --wal-dir of the conversion never strands its fence or its files", () => {
  let refusalCount = 0;
  for (let count = 0; ; count++) {
    const machine = new Machine(Object.entries(filesOf("etcd", MEMBER, "/log")), ELSEWHERE.mountPoints);
    const call = killAfter(count, machine, () => convert(machine, ELSEWHERE, "etcd"));
    if (call === null) break;
    try {
      finishConversion(PLAIN, machine.files);
    } catch (error) {
      assert.match((error as Error).message, /give the --wal-dir with which it began/);
      refusalCount++;
    }
    finishConversion(ELSEWHERE, machine.files);
    assert.ok(!machine.exists(`/log/${FENCE_NAME}`), call);
    assert.match(whoseIn(machine.image(), MEMBER, "/log"), /^(etcd|quorate)$/, call);
  }
  assert.ok(refusalCount > 0);
});
