import assert from "node:assert/strict";
import test from "node:test";
import { Stream, StreamTable } from "./streams.ts";

class Bare extends Stream {
  constructor(id: number) {
    super(id, 0, 0, 0);
  }
  receive(): void {}
  remoteEnded(): void {}
  aborted(): void {}
  queueDrained(): void {}
}

test("the table agrees with a Map through growth, gaps and removal", () => {
  let seed = 5;
  const random = (below: number) => {
    seed = (Math.imul(seed, 1103515245) + 12345) >>> 0;
    return Math.floor((seed / 2 ** 32) * below);
  };
  const table = new StreamTable();
  const twin = new Map<number, Stream>();
  let next = 1;
  for (let step = 0; step < 200_000; step++) {
    // The table grows and shrinks in phases. Streams that stay for long have gaps around them.
    const grows = Math.floor(step / 5000) % 2 === 0;
    if (random(10) < (grows ? 6 : 4)) {
      const stream = new Bare(next);
      next += random(20) === 0 ? 2 * (1 + random(600)) : 2;
      table.add(stream);
      twin.set(stream.id, stream);
    } else if (twin.size > 0) {
      const newest = next - 2 - 2 * random(30);
      const id = twin.has(newest) ? newest : [...twin.keys()][random(Math.min(twin.size, 3))]!;
      table.remove(id);
      twin.delete(id);
      table.remove(id);
    }
    const probe = Math.max(1, next - 2 * random(50));
    assert.equal(table.get(probe), twin.get(probe));
    assert.equal(table.size, twin.size);
    if (step % 5000 === 0)
      assert.deepEqual(
        table.all().map(({ id }) => id),
        [...twin.keys()].sort((a, b) => a - b),
      );
  }
});

test("the cost per stream does not depend on the number of streams", () => {
  let looks = 0;
  /** A stream that counts how often its id was read. */
  class Watched extends Bare {
    constructor(id: number) {
      super(id);
      Object.defineProperty(this, "id", {
        get() {
          looks++;
          return id;
        },
      });
    }
  }
  const count = 20_000;
  for (const order of ["oldest first", "newest first", "every other"]) {
    const table = new StreamTable();
    for (let i = 0; i < count; i++) table.add(new Watched(1 + 2 * i));
    const ids = Array.from({ length: count }, (_, i) => 1 + 2 * i);
    if (order === "newest first") ids.reverse();
    if (order === "every other") ids.sort((a, b) => (a & 2) - (b & 2) || a - b);
    for (const id of ids) table.remove(id);
    assert.equal(table.size, 0);
    assert.ok(looks <= 10 * count, `${order}: streams were looked at ${looks} times`);
    looks = 0;
  }
});
