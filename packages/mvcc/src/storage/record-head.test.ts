import assert from "node:assert/strict";
import { property } from "@quorate/platform/testing";
import { Backend } from "../backend/backend.ts";
import { Rng, recordBytes } from "../backend/testing/records.ts";
import { RecordView, recordSize, writeRecord } from "../store/key-value.ts";
import { SimulatedStorages } from "./testing/simulated-storages.ts";

/** Returns the fields of each stored record, and for how many records the value differed from the one in `values`. */
function scan(backend: Backend, skipsValues: boolean, values: readonly Buffer[]): [string[], number] {
  const fields: string[] = [];
  let skippedCount = 0;
  const view = new RecordView();
  backend.scanRecords(0, 0, {
    skipsValues,
    visit: (main, sub, _isTombstone, bytes, start, end) => {
      view.parse(bytes, start, end, main, sub);
      const { createRevision, modRevision, version, lease, valueStart, valueEnd } = view;
      fields.push([view.copyKey(), createRevision, modRevision, version, lease, valueEnd - valueStart].join(" "));
      if (!values[main - 1]!.equals(view.copyValue())) skippedCount++;
      return true;
    },
  });
  return [fields, skippedCount];
}

property("a scan that skips values sees all other fields as a full scan does", async (round) => {
  for (const { seed } of round.cases(4)) {
    const rng = new Rng(seed);
    const backend = new Backend({ storage: new SimulatedStorages(seed, 4 * 1024 * 1024).open() });
    const values: Buffer[] = [];
    for (let main = 1; main <= 1500; main++) {
      const key = Buffer.from(`${"/registry/".repeat(rng.below(8) === 0 ? rng.below(30) : 2)}${rng.below(1000)}`);
      const value = Buffer.alloc(rng.below([1, 20, 600][rng.below(3)]!), recordBytes(rng, 1 + rng.below(9)));
      const lease = rng.below(5) === 0 ? BigInt(1 + rng.below(1e9)) : 0n;
      const [created, version] = [1 + rng.below(main), 1 + rng.below(300)];
      const record = Buffer.alloc(recordSize(key.length, created, main, version, value.length, lease));
      writeRecord(record, 0, key, 0, key.length, created, main, version, value, 0, value.length, lease);
      backend.append(main, 0, false, record, 0, record.length);
      values.push(value);
    }
    backend.applied(1, 1);
    assert.equal(await new Promise((done) => backend.flush(done)), null);
    const [skipping, skippedCount] = scan(backend, true, values);
    assert.deepEqual(scan(backend, false, values), [skipping, 0]);
    assert.ok(skippedCount > 100);
  }
});
