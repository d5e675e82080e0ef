/**
 * A child process for `wal-crash.long.test.ts` that appends to a WAL until it is killed. It replays the WAL and prints the
 * last index, then prints each acknowledged index. It also writes snapshot markers and releases older segments, so that
 * files are recycled.
 *
 *   node wal-appender.ts DIRECTORY SEED
 */
import { Buffer } from "node:buffer";
import fs from "node:fs";
import { silentLog } from "@quorate/platform";
import { Entry, EntryType, index, term } from "@quorate/raft";
import { Wal } from "@quorate/wal";
import { NodeDisk } from "../disk.ts";
import { MachineRandom } from "../random.ts";

export const SEGMENT_BYTES = 262_144;

/** Returns the deterministic payload of the entry at index `at`, so that the test can verify it. */
export function dataOf(at: number): Buffer {
  return Buffer.alloc(50 + ((at * 7919) % 3000), `entry ${at} `);
}

function main(directory: string): void {
  const options = { disk: new NodeDisk(), directory: `${directory}/wal`, log: silentLog, segmentBytes: SEGMENT_BYTES };
  if (!Wal.exists(options)) Wal.create({ ...options, random: new MachineRandom(), metadata: Buffer.from("m") }).close();
  const { wal, replay } = Wal.open(options);
  let last: number = replay.lastIndex;
  // Write synchronously, so that a printed line is not lost when the process is killed.
  fs.writeSync(1, `open ${last}\n`);
  const check = (error: Error | null): void => {
    if (error !== null) throw error;
  };
  const next = (): void => {
    const entries: Entry[] = [];
    const count = 1 + (last % 9);
    for (let at = last + 1; at <= last + count; at++) {
      entries.push(new Entry(EntryType.Normal, term(1), index(at), dataOf(at)));
    }
    wal.save(entries, { term: term(1), vote: 1n, commit: index(last) }, (error) => {
      check(error);
      last += count;
      fs.writeSync(1, `${last}\n`);
      if (last % 50 >= 9) next();
      else {
        const mark = { index: index(last - 20 > 0 ? last - 20 : 1), term: term(1), confState: Buffer.alloc(0) };
        wal.saveSnapshotMark(mark, { term: term(1), vote: 1n, commit: index(last) }, (markError) => {
          check(markError);
          wal.release(mark.index);
          next();
        });
      }
    });
  };
  next();
}

const [, script, directory] = process.argv;
if (directory !== undefined && script?.endsWith("wal-appender.ts")) main(directory);
