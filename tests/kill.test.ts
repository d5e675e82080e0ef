/**
 * Repeatedly kills a real member with SIGKILL under load, on a real disk. Every acknowledged write must survive at its
 * reported revision, and watchers must see it once. Kill times and the workload come from a seed that failures print.
 * `--seed` replays it, apart from the machine's timing.
 *
 *   writers ──put──▶ member ──ack──▶ ledger: key → revision
 *                      ╳ kill -9 at a random moment
 *                    restarted member ──▶ compare: ledger, history, hash
 *
 * covers: AP-01, AP-06, WA-07, ST-01, WT-07
 */
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { join } from "node:path";
import { after, describe, it } from "node:test";
import {
  CompactionRequest,
  CompactionResponse,
  DeleteRangeRequest,
  DeleteRangeResponse,
  HashKVRequest,
  HashKVResponse,
  LeaseGrantRequest,
  LeaseGrantResponse,
  LeaseLeasesRequest,
  LeaseLeasesResponse,
  RangeRequest,
  RangeResponse,
  WatchRequest,
  WatchResponse,
} from "@quorate/api/messages";
import { sweep } from "@quorate/platform/testing";
import { RpcError } from "@quorate/rpc";
import { freePorts, type Ports, RUN_SEED, ServerProcess, sleep, until } from "./harness/processes.ts";
import { Calls, send } from "./harness/rpc.ts";

const ROUNDS = sweep({ quick: 2, thorough: 6 });
const UNSYNCED_ROUNDS = sweep({ quick: 2, thorough: 3 });
const COMPACTION_ROUNDS = sweep({ quick: 1, thorough: 2 });
const WRITERS = 16;
const FIRST_BOOTS = sweep({ quick: 1, thorough: 5 });

describe(`kill -9, seed ${RUN_SEED}`, () => {
  // Avoid the temporary directory, which may be a tmpfs and so would not test a real disk.
  const disk = join(import.meta.dirname, "../node_modules/.cache");
  mkdirSync(disk, { recursive: true });
  const root = mkdtempSync(join(disk, "kill-"));
  const running: Set<ServerProcess> = new Set();
  const random = seeded(RUN_SEED);

  after(async () => {
    for (const server of running) await server.kill("SIGKILL");
    rmSync(root, { recursive: true, force: true });
  });

  async function start(place: MemberLocation, flags: readonly string[] = []): Promise<ServerProcess> {
    const server = await ServerProcess.quorate({
      directory: place.directory,
      ports: place.ports,
      // Use small thresholds, so that kills also hit log truncations, flushes and compaction batches.
      flags: ["--snapshot-count=500", "--snapshot-catchup-entries=100", "--backend-batch-interval=20ms", ...flags],
    });
    running.add(server);
    return server;
  }

  async function end(server: ServerProcess, signal: "SIGKILL" | "SIGTERM"): Promise<void> {
    await server.kill(signal);
    running.delete(server);
  }

  it(`no acknowledged write is lost in ${ROUNDS} kills, and each is watched exactly once`, async () => {
    const place = await newPlace(root, "load");
    const ledger = new Ledger();
    let server = await start(place);
    for (let round = 0; round < ROUNDS; round++) {
      const calls = new Calls(place.ports.client);
      const writers = Array.from({ length: WRITERS }, (_, i) => write(calls, ledger, `r${round}/w${i}`));
      await untilWritten(ledger, round);
      await sleep(20 + random() * 500);
      await end(server, "SIGKILL");
      await Promise.all(writers);
      calls.close();
      server = await start(place);
      await verify(place, ledger, `round ${round}`);
    }
    assert.ok(ledger.acknowledged.size > ROUNDS * WRITERS, `only ${ledger.acknowledged.size} writes were acknowledged`);
    await verifyHistory(place, ledger);

    const before = await hash(place);
    await end(server, "SIGTERM");
    server = await start(place);
    assert.deepEqual(await hash(place), before, "the hash after a clean restart");
    await end(server, "SIGKILL");
    server = await start(place);
    assert.deepEqual(await hash(place), before, "the hash after a kill without load");
    await verify(place, ledger, "at the end");
    await end(server, "SIGKILL");
  });

  // covers: WA-15 (etcd#12751)
  it("a member without fsync loses nothing when only its process is killed", async () => {
    const place = await newPlace(root, "unsynced");
    const ledger = new Ledger();
    for (let round = 0; round < UNSYNCED_ROUNDS; round++) {
      const server = await start(place, ["--unsafe-no-fsync"]);
      await verify(place, ledger, `unsynced round ${round}`);
      const calls = new Calls(place.ports.client);
      const writers = Array.from({ length: WRITERS }, (_, i) => write(calls, ledger, `r${round}/w${i}`));
      await untilWritten(ledger, round);
      await sleep(20 + random() * 200);
      await end(server, "SIGKILL");
      await Promise.all(writers);
      calls.close();
    }
    assert.ok(ledger.acknowledged.size > WRITERS);
    // A restart with fsync enabled must find the data too.
    const server = await start(place);
    await verify(place, ledger, "at the end");
    await end(server, "SIGKILL");
  });

  it("a kill during a compaction loses no later revision, and the compaction eventually completes", async () => {
    const place = await newPlace(root, "compaction");
    let server = await start(place);
    for (let round = 0; round < COMPACTION_ROUNDS; round++) {
      const ledger = new Ledger();
      const calls = new Calls(place.ports.client);
      for (let batch = 0; batch < 20; batch++) {
        // Overwrite the same keys repeatedly, to give the compaction work.
        await Promise.all(
          Array.from({ length: 100 }, (_, i) =>
            calls.put(`c/${i}`, `${round}.${batch}`).then((at) => ledger.note(`c/${i}`, at)),
          ),
        );
      }
      const at = ledger.highest;
      const compacted = calls
        .unary("etcdserverpb.KV/Compact", CompactionRequest, CompactionResponse, { revision: at, physical: true })
        .then(
          () => true,
          () => false,
        );
      const accepted = (await compactRevisionSeen(calls, at)) || (await Promise.race([compacted, sleep(0)]));
      await sleep(random() * 30);
      await end(server, "SIGKILL");
      calls.close();
      server = await start(place);
      await verify(place, ledger, `compaction round ${round}`);
      if (accepted) assert.equal((await hash(place)).compactRevision, at, "an accepted compaction holds");
      const again = new Calls(place.ports.client);
      const after = await again.put("c/last", "x");
      await again.unary("etcdserverpb.KV/Compact", CompactionRequest, CompactionResponse, {
        revision: after,
        physical: true,
      });
      const { hash: first } = await hash(place);
      again.close();
      await end(server, "SIGTERM");
      server = await start(place);
      assert.equal((await hash(place)).hash, first, "the hash after the compaction and a restart");
    }
    await end(server, "SIGKILL");
  });

  it("a kill while leases expire leaves each lease either intact or deleted with all its keys", async () => {
    const place = await newPlace(root, "leases");
    let server = await start(place);
    let calls = new Calls(place.ports.client);
    const LEASES = 40;
    const KEYS = 3;
    for (let id = 1n; id <= LEASES; id++) {
      const { TTL } = await calls.unary("etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, LeaseGrantResponse, {
        ID: id,
        TTL: 2,
      });
      assert.equal(TTL, 2);
      // A pause of the machine can expire the lease first. It must then be gone with all its keys, like any other.
      const puts = Array.from({ length: KEYS }, (_, key) => calls.put(`l/${id}/${key}`, "x", { lease: id }));
      await Promise.all(puts).catch((error: Error) => assert.match(error.message, /requested lease not found/));
    }
    await calls.put("l/kept", "x");
    await sleep(1800 + random() * 1000);
    await end(server, "SIGKILL");
    calls.close();
    server = await start(place);
    calls = new Calls(place.ports.client);
    // Leases go on expiring, so the keys are compared with a list of leases that was the same before and after the read.
    const listLeases = async (): Promise<bigint[]> =>
      (await calls.unary("etcdserverpb.Lease/LeaseLeases", LeaseLeasesRequest, LeaseLeasesResponse, {})).leases.map(
        ({ ID }) => ID,
      );
    const { alive, kvs } = await until("no lease expires during a read", async () => {
      const alive = await listLeases();
      const { kvs } = await range(calls, "l/", "l0");
      return (await listLeases()).length === alive.length && { alive, kvs };
    });
    for (let id = 1n; id <= LEASES; id++) {
      const count = kvs.filter(({ key }) => Buffer.from(key).toString().startsWith(`l/${id}/`)).length;
      const isAlive = alive.includes(id);
      assert.equal(count, isAlive ? KEYS : 0, `keys of lease ${id}, which is ${isAlive ? "alive" : "gone"}`);
    }
    await until("leases that outlived the kill expire", async () => (await range(calls, "l/", "l0")).count === 1);
    calls.close();
    await end(server, "SIGKILL");
  });

  it("a first start killed at any moment is followed by one that works", async () => {
    for (let i = 0; i < FIRST_BOOTS; i++) {
      const place = await newPlace(root, `boot${i}`);
      const delayMs = Math.floor((i + random()) * (400 / FIRST_BOOTS));
      const half = await ServerProcess.quorate({
        directory: place.directory,
        ports: place.ports,
        waitUntilReady: false,
      });
      running.add(half);
      await sleep(delayMs);
      await end(half, "SIGKILL");
      const server = await start(place);
      const calls = new Calls(place.ports.client);
      assert.equal(await calls.put("a", "1"), 2, `the first write after a kill at ${delayMs} ms`);
      calls.close();
      await end(server, "SIGKILL");
      rmSync(place.directory, { recursive: true, force: true });
    }
  });
});

/** A directory and addresses that stay the same over restarts. */
interface MemberLocation {
  readonly directory: string;
  readonly ports: Ports;
}

async function newPlace(root: string, name: string): Promise<MemberLocation> {
  return {
    directory: mkdtempSync(join(root, `${name}-`)),
    ports: await freePorts(),
  };
}

/** Records the writes that the member has acknowledged. */
class Ledger {
  /** The revision of each key's last acknowledged put. Under load, each key is put once. */
  readonly acknowledged: Map<string, number> = new Map();
  readonly deleted: Map<string, number> = new Map();
  highest = 0;

  note(key: string, revision: number): void {
    this.acknowledged.set(key, Math.max(revision, this.acknowledged.get(key) ?? 0));
    this.highest = Math.max(this.highest, revision);
  }
}

/** In every other round, waits for some writes before the kill, so that even a slow machine has data to lose. */
async function untilWritten(ledger: Ledger, round: number): Promise<void> {
  const goal = ledger.acknowledged.size + (round % 2) * WRITERS * 3;
  await until("enough is acknowledged", () => ledger.acknowledged.size >= goal);
}

/** Puts one new key after the other, deletes some, until the connection is gone. */
async function write(calls: Calls, ledger: Ledger, prefix: string): Promise<void> {
  let previous = 0;
  for (let i = 0; ; i++) {
    const key = `${prefix}/${i}`;
    try {
      const revision = await calls.put(key, `value of ${key} ${"x".repeat((i % 7) * 100)}`);
      assert.ok(revision > previous, "a writer's revisions only grow");
      previous = revision;
      ledger.note(key, revision);
      if (i % 5 === 4) {
        const gone = `${prefix}/${i - 2}`;
        const { header, deleted } = await calls.unary(
          "etcdserverpb.KV/DeleteRange",
          DeleteRangeRequest,
          DeleteRangeResponse,
          { key: Buffer.from(gone) },
        );
        assert.equal(deleted, 1);
        ledger.deleted.set(gone, header!.revision);
        ledger.highest = Math.max(ledger.highest, header!.revision);
      }
    } catch (error) {
      if (error instanceof RpcError) return;
      throw error;
    }
  }
}

/** Asserts that every acknowledged put exists at its revision, and that no acknowledged delete was undone. */
async function verify(place: MemberLocation, ledger: Ledger, when: string): Promise<void> {
  const calls = new Calls(place.ports.client);
  const { kvs, header } = await range(calls, "\0", "\0");
  calls.close();
  assert.ok(header!.revision >= ledger.highest, `${when}: revision ${header!.revision} is below ${ledger.highest}`);
  const found = new Map(kvs.map((kv) => [Buffer.from(kv.key).toString(), kv]));
  for (const [key, revision] of ledger.acknowledged) {
    const kv = found.get(key);
    if (ledger.deleted.has(key)) {
      assert.equal(kv, undefined, `${when}: ${key} was deleted`);
    } else if (kv === undefined) {
      // A delete may have been applied although the kill prevented its response.
      const [, writer, n] = /^(.*)\/(\d+)$/.exec(key)!;
      assert.ok(ledger.acknowledged.has(`${writer}/${Number(n) + 2}`), `${when}: ${key} was lost`);
      assert.ok((Number(n) + 2) % 5 === 4, `${when}: ${key} was lost`);
      assert.ok(!ledger.acknowledged.has(`${writer}/${Number(n) + 3}`), `${when}: ${key} was lost`);
    } else {
      assert.equal(kv.modRevision, revision, `${when}: revision of ${key}`);
    }
  }
}

/** Asserts that a watch from the first revision delivers each acknowledged change exactly once, in revision order. */
async function verifyHistory(place: MemberLocation, ledger: Ledger): Promise<void> {
  const calls = new Calls(place.ports.client);
  const { header } = await range(calls, "\0", "\0");
  const last = header!.revision;
  const heard = new Map<string, number>();
  let previous = 1;
  await new Promise<void>((resolve, reject) => {
    const call = calls.stream(
      "etcdserverpb.Watch/Watch",
      WatchResponse,
      (response) => {
        try {
          assert.equal(response.canceled, false);
          for (const event of response.events) {
            const { key, modRevision } = event.kv!;
            const name = `${event.type === 0 ? "put" : "delete"} ${Buffer.from(key)}`;
            // Every write here changes one key, so revisions come without gap or repetition.
            assert.equal(modRevision, previous + 1, `${name} follows revision ${previous}`);
            previous = modRevision;
            assert.ok(!heard.has(name), `${name} was heard twice`);
            heard.set(name, modRevision);
          }
          if (previous >= last) {
            resolve();
            call.cancel();
          }
        } catch (error) {
          reject(error);
        }
      },
      (error) => reject(error ?? new Error("the watch ended")),
    );
    const everything = { key: Buffer.from("\0"), rangeEnd: Buffer.from("\0"), startRevision: 1 };
    send(call, WatchRequest, { createRequest: everything });
  });
  calls.close();
  for (const [key, revision] of ledger.acknowledged) assert.equal(heard.get(`put ${key}`), revision, `put of ${key}`);
  for (const [key, revision] of ledger.deleted) assert.equal(heard.get(`delete ${key}`), revision, `delete of ${key}`);
}

function range(calls: Calls, key: string, rangeEnd: string): Promise<RangeResponse> {
  const request = { key: Buffer.from(key), rangeEnd: Buffer.from(rangeEnd) };
  return calls.unary("etcdserverpb.KV/Range", RangeRequest, RangeResponse, request);
}

/** Waits until reads below the revision are rejected. The compaction is then accepted, but may still be running. */
async function compactRevisionSeen(calls: Calls, revision: number): Promise<boolean> {
  for (let i = 0; i < 200; i++) {
    try {
      const request = { key: Buffer.from("c/0"), revision: revision - 1 };
      await calls.unary("etcdserverpb.KV/Range", RangeRequest, RangeResponse, request);
    } catch (error) {
      if (error instanceof RpcError && error.message.includes("compacted")) return true;
      throw error;
    }
  }
  return false;
}

async function hash(place: MemberLocation): Promise<HashKVResponse> {
  const calls = new Calls(place.ports.client);
  const answer = await calls.unary("etcdserverpb.Maintenance/HashKV", HashKVRequest, HashKVResponse, {});
  calls.close();
  // The term rises with every start.
  return { ...answer, header: undefined };
}

/** Returns a seeded generator of numbers in [0, 1) (mulberry32). */
function seeded(seed: number): () => number {
  let state = seed;
  return () => {
    state = (state + 0x6d2b79f5) | 0;
    let mixed = Math.imul(state ^ (state >>> 15), state | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32;
  };
}
