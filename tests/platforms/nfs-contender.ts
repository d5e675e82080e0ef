/**
 * Runs in a guest of nfs-witness.test.ts, once for each NFS client: `node nfs-contender.ts DIRECTORY VOTE LAST_SEQUENCE`.
 * Three writers read the record and replace it, until it has that sequence number. Prints a {@link Contention} as JSON.
 */
import { DirectoryRegisters } from "../../packages/host/src/witness/directory-registers.ts";
import { decodeRecord, encodeRecord } from "../../packages/host/src/witness/record-codec.ts";

export interface Contention {
  /** The sequence numbers of the confirmed writes. */
  readonly won: number[];
  /** The sequence numbers of the writes that may have taken effect. */
  readonly unknown: number[];
  /** Any other error, and each read of a missing, corrupt or outdated record. */
  readonly problems: string[];
}

const [directory, key, firstVote, lastSequence] = process.argv.slice(2) as [string, string, string, string];
const PROBLEMS_MAX = 100;
const registers = new DirectoryRegisters(directory);
const result: Contention = { won: [], unknown: [], problems: [] };
let highest = 0;

async function contend(vote: bigint): Promise<void> {
  const known = highest;
  const value = await registers.read(key);
  const record = decodeRecord(value ?? "");
  if (record === "corrupt") throw new Error(`read ${JSON.stringify(value)}`);
  if (record.sequence < known) throw new Error(`read sequence number ${record.sequence} after ${known}`);
  highest = Math.max(highest, record.sequence);
  if (highest >= Number(lastSequence)) return;
  const sequence = record.sequence + 1;
  try {
    if (await registers.compareAndSwap(key, value!, encodeRecord({ ...record, sequence, vote })))
      result.won.push(sequence);
    // This writer or a competitor has replaced the expected record, so no later read may return it.
    highest = Math.max(highest, sequence);
  } catch (error) {
    if (!(error as Error).message.includes("may have taken effect")) throw error;
    result.unknown.push(sequence);
  }
}

await Promise.all(
  [0n, 1n, 2n].map(async (writer) => {
    while (highest < Number(lastSequence) && result.problems.length < PROBLEMS_MAX) {
      await contend(BigInt(firstVote) + writer).catch((error: Error) => result.problems.push(error.message));
    }
  }),
);
process.stdout.write(`${JSON.stringify(result)}\n`);
