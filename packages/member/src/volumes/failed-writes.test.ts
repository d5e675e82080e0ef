/** Makes each kind of disk-modifying call fail for lack of space, from a member's start to its stop. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { CompactionRequest, PutRequest, RangeRequest, RangeResponse } from "@quorate/api/messages";
import { sweep } from "@quorate/platform/testing";
import { type SimDiskCall, systemError } from "@quorate/wal/testing";
import { MEMBER_DIRECTORY, SimulatedMember } from "../testing/simulated-member.ts";

const KIB = 1024;
const KEY_COUNT = 3;
/** This many puts fill three WAL segments. */
const PUT_COUNT = 14;
const WRITES: readonly SimDiskCall[] = ["write", "writeDurably", "rename", "makeDirectory", "truncate"];

class Run {
  readonly simulated = new SimulatedMember({
    segmentBytes: 16 * KIB,
    fileBytes: 64 * KIB,
    recordMemory: { chunkBytes: 8 * KIB, cacheBytes: 16 * KIB },
  });
  /** By key, the number of its last acknowledged put. */
  readonly #acknowledged = new Map<string, number>();
  #count = 0;

  /** Starts the member, puts values of 3 KiB, compacts, defragments and stops. Returns the error with which it has exited, or null. */
  async live(putCount: number): Promise<Error | null> {
    const { simulated } = this;
    try {
      await simulated.boot();
    } catch (error) {
      return simulated.failure ?? (error as Error);
    }
    this.#verify();
    const steps = [
      ...Array.from({ length: putCount }, () => () => this.#put()),
      () =>
        simulated.send("/etcdserverpb.KV/Compact", CompactionRequest, {
          revision: simulated.member.state.store.revision,
        }),
      () => simulated.member.volumes.defragment(() => {}),
    ];
    for (const step of steps) {
      step();
      simulated.advance(100);
      if (simulated.failure !== null) return simulated.failure;
    }
    simulated.member.stop((error) => {
      simulated.failure ??= error;
    });
    simulated.settle();
    return simulated.failure;
  }

  #put(): void {
    const key = `k${++this.#count % KEY_COUNT}`;
    const value = Buffer.alloc(3 * KIB, this.#count);
    const call = this.simulated.send("/etcdserverpb.KV/Put", PutRequest, { key: Buffer.from(key), value });
    this.simulated.settle();
    if (call.status?.code === 0) this.#acknowledged.set(key, this.#count);
  }

  #verify(): void {
    for (const [key, count] of this.#acknowledged) {
      const { kvs } = this.simulated.call(
        "/etcdserverpb.KV/Range",
        RangeRequest,
        { key: Buffer.from(key) },
        RangeResponse,
      );
      assert.ok(kvs[0]!.value[0]! >= count, `${key} has lost a write`);
    }
  }
}

/**
 * Returns a member that has run once, and whose disk calls run out of space when `fails` returns true. A kind is, for
 * example, "write db/N.rev".
 */
async function runWith(fails: (kind: string) => boolean): Promise<Run> {
  const run = new Run();
  const { simulated } = run;
  const { disk } = simulated;
  disk.capacityBytes = 4096 * KIB;
  await simulated.boot();
  simulated.kill();
  disk.onCall = (call, path) => {
    if (!WRITES.includes(call) && (call !== "open" || disk.exists(path))) return null;
    const kind = `${call} ${path.slice(MEMBER_DIRECTORY.length + 1).replace(/[0-9a-f]{6,}/, "N")}`;
    return fails(kind) ? systemError("ENOSPC", call, path) : null;
  };
  return run;
}

test("only a WAL write makes a member exit for lack of space, and the next start has every acknowledged write", async () => {
  const kinds: string[] = [];
  assert.equal(await (await runWith((kind) => kinds.push(kind) < 0)).live(PUT_COUNT), null);
  const exits = new Set<string>();
  for (const [failAt, kind] of kinds.entries()) {
    // The first few and the last of each kind.
    const earlierCount = kinds.slice(0, failAt).filter((each) => each === kind).length;
    if (earlierCount >= sweep({ quick: 1, thorough: 4 }) && failAt < kinds.lastIndexOf(kind)) continue;
    let calls = 0;
    const run = await runWith(() => calls++ === failAt);
    const { simulated } = run;
    if ((await run.live(PUT_COUNT)) !== null) exits.add(kind);
    if (failAt % 2 === 0) simulated.crash();
    else simulated.kill();
    assert.equal(await run.live(1), null, `the start after ${kind}`);
    assert.ok(simulated.storage.sizeBytes() < 40 * KIB, `the compaction after ${kind}`);
  }
  assert.deepEqual([...exits].sort(), ["write wal/N.wal", "writeDurably wal/N.wal"]);
});
