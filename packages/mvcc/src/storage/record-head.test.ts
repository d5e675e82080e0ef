import assert from "node:assert/strict";
import { property } from "@quorate/platform/testing";
import { Backend } from "../backend/backend.ts";
import type { RecordHead } from "../backend/storage.ts";
import { Rng, recordBytes } from "../backend/testing/records.ts";
import { RecordView, recordSize, writeRecord } from "../store/key-value.ts";
import { SimulatedStorages } from "./testing/simulated-storages.ts";

/** Returns the fields of each stored record, and how many records were visited by their heads. */
function scan(backend: Backend, wantsHeads: boolean): [string[], number] {
  const fields: string[] = [];
  let headCount = 0;
  const view = new RecordView();
  const add = (main: number, head: RecordHead, lease: bigint): boolean => {
    const { bytes, keyStart, keyEnd, createRevision, version, sizeBytes } = head;
    const key = Buffer.from(bytes.subarray(keyStart, keyEnd));
    return fields.push([main, key, createRevision, version, lease, sizeBytes].join(" ")) > 0;
  };
  backend.scanRecords(0, 0, {
    visitHead: wantsHeads ? (main, _sub, head) => ++headCount > 0 && add(main, head, 0n) : undefined,
    visit: (main, sub, _isTombstone, bytes, start, end) => {
      view.parse(bytes, start, end, main, sub);
      return add(main, { ...view, bytes, sizeBytes: end - start }, view.lease);
    },
  });
  return [fields, headCount];
}

property("a scan of record heads sees the same fields as a full scan does", async (round) => {
  for (const { seed } of round.cases(4)) {
    const rng = new Rng(seed);
    const backend = new Backend({ storage: new SimulatedStorages(seed, 4 * 1024 * 1024).open() });
    for (let main = 1; main <= 1500; main++) {
      const key = Buffer.from(`${"/registry/".repeat(rng.below(8) === 0 ? rng.below(30) : 2)}${rng.below(1000)}`);
      const value = Buffer.alloc(rng.below([1, 20, 600][rng.below(3)]!), recordBytes(rng, 1 + rng.below(9)));
      const lease = rng.below(5) === 0 ? BigInt(1 + rng.below(1e9)) : 0n;
      const [created, version] = [1 + rng.below(main), 1 + rng.below(300) * 2 ** rng.below(44)];
      const record = Buffer.alloc(recordSize(key.length, created, main, version, value.length, lease));
      writeRecord(record, 0, key, 0, key.length, created, main, version, value, 0, value.length, lease);
      backend.append(main, 0, false, record, 0, record.length);
    }
    backend.applied(1, 1);
    assert.equal(await new Promise((done) => backend.flush(done)), null);
    const [fields, headCount] = scan(backend, true);
    assert.deepEqual(scan(backend, false), [fields, 0]);
    assert.ok(headCount > 100);
  }
});
