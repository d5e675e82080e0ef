import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededRandom } from "@quorate/platform/simulated";
import { sweep } from "@quorate/platform/testing";
import { RevisionMetadataTable } from "./revision-metadata.ts";
import { REVISION_REQUEST_KINDS, type RevisionMetadata } from "./revision-metadata-row.ts";

const NOON = Date.UTC(2026, 0, 1, 12);

/** A fake of the table "stamps", from which the revision metadata can be reloaded. */
class Table {
  readonly rows = new Map<string, Uint8Array>();

  get sizeBytes(): number {
    return [...this.rows.values()].reduce((sum, value) => sum + 8 + value.length, 0);
  }

  flush(stamps: RevisionMetadataTable): void {
    stamps.takeChanges((key, value) => {
      if (value === null) this.rows.delete(Buffer.from(key).toString("hex"));
      else this.rows.set(Buffer.from(key).toString("hex"), new Uint8Array(value));
    });
  }

  open(): RevisionMetadataTable {
    const keys = [...this.rows.keys()].sort();
    return new RevisionMetadataTable({
      scan: (_, visit) => keys.map((key) => visit(Buffer.from(key, "hex"), this.rows.get(key)!)),
    });
  }
}

function add(stamps: RevisionMetadataTable, { revision, timeMs, user, address, request }: RevisionMetadata): void {
  stamps.add(revision, timeMs, user, address, request);
}

function put(revision: number, timeMs: number): RevisionMetadata {
  return { revision, timeMs, user: "deploy", address: "10.0.0.7", request: "put" };
}

const upTo = (last: number): number[] => Array.from({ length: last }, (_, i) => i + 1);

test("revision metadata matches a plain list, across gaps, backward clock jumps, compactions and restarts", () => {
  for (let seed = 1; seed <= sweep({ quick: 3, thorough: 12 }); seed++) {
    const random = new SeededRandom(seed);
    const table = new Table();
    let stamps = table.open();
    let list: RevisionMetadata[] = [];
    let revision = 1;
    for (let round = 0; round < 12; round++) {
      for (let left = random.below(900); left > 0; left--) {
        revision += random.below(20) === 0 ? 1 + random.below(40) : 1;
        const metadata = {
          revision,
          timeMs: random.below(9) === 0 ? 0 : NOON + 5 * revision - random.below(3) * random.below(2000),
          user: ["", "root", "zoë"][random.below(3)]!,
          address: ["", "local", `10.0.0.${random.below(seed)}`][random.below(3)]!,
          request: REVISION_REQUEST_KINDS[random.below(REVISION_REQUEST_KINDS.length)]!,
        };
        list.push(metadata);
        add(stamps, metadata);
        if (random.below(200) === 0) table.flush(stamps);
      }
      if (random.below(2) === 0) {
        const compactRevision = 1 + random.below(revision);
        const sweep = stamps.sweep(compactRevision);
        list = list.filter((metadata) => {
          const isKept = metadata.revision >= compactRevision || random.below(4) === 0;
          if (metadata.revision <= compactRevision) sweep.visit(metadata.revision, isKept);
          return isKept;
        });
        sweep.finish();
      }
      if (random.below(3) === 0) {
        table.flush(stamps);
        stamps = table.open();
      }
      assert.deepEqual(stamps.of(upTo(revision + 1)), list, `seed ${seed}`);
      const timeMs = NOON + random.below(5 * revision);
      const revisionBefore = list.findLast((each) => each.timeMs > 0 && each.timeMs < timeMs)?.revision ?? 0;
      const since = list.find((each) => each.timeMs >= timeMs)?.revision;
      const firstRevisionSince = Math.min(revisionBefore + 1, since ?? Number.MAX_VALUE);
      assert.deepEqual(stamps.revisionsAtTime(timeMs), {
        revisionBefore,
        firstRevisionSince,
        revisionAfter: since ?? 0,
      });
    }
  }
});

test("a revision of unknown time may be newer than any time after the last known one", () => {
  const stamps = new Table().open();
  for (const metadata of [put(2, NOON), put(3, 0), put(4, NOON + 2000)]) add(stamps, metadata);
  assert.deepEqual(stamps.revisionsAtTime(NOON + 1000), { revisionBefore: 2, firstRevisionSince: 3, revisionAfter: 4 });
});

test("metadata for one write per second takes under four bytes per revision, even with one batch per write", () => {
  const table = new Table();
  const stamps = table.open();
  for (const revision of upTo(5000)) {
    add(stamps, put(revision, NOON + 1000 * revision));
    table.flush(stamps);
  }
  assert.ok(table.sizeBytes < 4 * 5000, `${table.sizeBytes} bytes`);
});

test("the few metadata entries that survive compactions are merged into one row", () => {
  const table = new Table();
  const stamps = table.open();
  for (const revision of upTo(20_000)) add(stamps, put(revision, NOON + revision));
  const sweep = stamps.sweep(20_000);
  for (const revision of upTo(20_000)) sweep.visit(revision, revision % 500 === 0);
  sweep.finish();
  table.flush(stamps);
  assert.equal(table.rows.size, 1);
  assert.equal(table.open().of(upTo(20_000)).length, 40);
});
