import assert from "node:assert/strict";
import { test } from "node:test";
import { MEMORY_MARGIN_BYTES, MemoryMeter, UNMEASURED_BYTES } from "./memory-meter.ts";

const MIB = 1024 * 1024;

test("small passes are neither measured nor refused, however many there are", () => {
  const memory = new MemoryMeter(() => assert.fail("measured"));
  for (let i = 0; i < 100; i++) {
    memory.allocated(UNMEASURED_BYTES);
    assert.equal(memory.isExhausted, false);
    memory.passEnded();
  }
});

test("ample memory is measured once in a pass", (t) => {
  const freeBytes = t.mock.fn(() => 8192 * MIB);
  const memory = new MemoryMeter(freeBytes);
  for (let i = 0; i < 1000; i++) memory.allocated(MIB);
  assert.deepEqual([freeBytes.mock.callCount(), memory.isExhausted], [1, false]);
});

test("a pass stops within the margin, even if the process grows twice as fast, and the next pass starts afresh", () => {
  for (let freeMiB = 30; freeMiB < 500; freeMiB++) {
    let freeBytes = freeMiB * MIB;
    const memory = new MemoryMeter(() => freeBytes);
    while (!memory.isExhausted) {
      freeBytes -= 2 * MIB;
      memory.allocated(MIB);
    }
    assert.ok(freeBytes > 0 && freeBytes < MEMORY_MARGIN_BYTES, `${freeMiB} MiB`);

    memory.passEnded();
    memory.allocated(MIB);
    assert.equal(memory.isExhausted, false);
  }
});
