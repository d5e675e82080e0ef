import assert from "node:assert/strict";
import { test } from "node:test";
import type { TxnRequest } from "@quorate/api/messages";
import { AccessError, CompactedError, type Store, UnavailableError } from "@quorate/client";
import type { Cluster } from "@quorate/client/cluster";
import { Mirror, type MirrorOptions } from "./mirror.ts";

const OPTIONS = { prefix: "a/", destinationPrefix: "b/", operationsMax: 2, unreachable: () => {} };

interface Change {
  readonly type: "put" | "delete";
  readonly keyBytes: Uint8Array;
  readonly bytes: Uint8Array;
}

function put(key: string, value: string): Change {
  return { type: "put", keyBytes: Buffer.from(key), bytes: Buffer.from(value) };
}

function deletion(key: string): Change {
  return { type: "delete", keyBytes: Buffer.from(key), bytes: Buffer.alloc(0) };
}

interface Marks {
  readonly isWhole?: boolean;
  readonly isResync?: boolean;
}

function batch(revision: number, changes: readonly Change[], marks: Marks = {}): object {
  return Object.assign([...changes], { revision, isWhole: false, isResync: false, ...marks });
}

/** Returns a fake source at revision 5 with these keys. Its watches deliver these batches and then close. */
function sourceOf(keys: readonly Change[], batches: readonly object[]): Store {
  return {
    watch: () => ({ started: async () => {}, batches: () => batches, close: () => {} }),
    get: async () => ({ readRevision: 5 }),
    async *list() {
      yield Object.assign([...keys], { readRevision: 5 });
    },
  } as unknown as Store;
}

/** A fake destination that records each transaction as one line. The first transactions fail with `failures`. */
class Destination {
  readonly lines: string[] = [];
  readonly #failures: Error[];
  readonly platform: object = { timers: { after: (_delayMs: number, fire: () => void) => setImmediate(fire) } };

  constructor(...failures: Error[]) {
    this.#failures = failures;
  }

  async call(_method: object, { success }: TxnRequest): Promise<object> {
    const failure = this.#failures.shift();
    if (failure !== undefined) throw failure;
    const texts = success.map(({ requestPut, requestDeleteRange }) =>
      requestPut === undefined ? `del ${requestDeleteRange!.key}` : `${requestPut.key}=${requestPut.value}`,
    );
    this.lines.push(texts.join(" "));
    return { succeeded: true, header: { revision: this.lines.length } };
  }
}

async function mirror(
  source: Store,
  destination: Destination,
  from = 0,
  options: Partial<MirrorOptions> = {},
): Promise<Mirror> {
  const made = new Mirror(source, destination as unknown as Cluster, { ...OPTIONS, ...options });
  await made.run(from);
  return made;
}

test("keys are copied and then watched; changes that the copy already reflects are skipped", async () => {
  const source = sourceOf(
    [put("a/1", "x"), put("a/a/", "y")],
    [batch(5, [put("a/1", "old")]), batch(6, [deletion("a/1")])],
  );
  const destination = new Destination();
  const { count } = await mirror(source, destination);
  assert.deepEqual([destination.lines, count], [["b/1=x", "b/a/=y", "del b/1"], 3]);
});

test("changes of one revision share a transaction, up to the operation limit", async () => {
  const changes = [put("a/1", "1"), put("a/2", "2"), deletion("a/3")];
  for (const [operationsMax, lines] of [
    [2, ["b/1=1 b/2=2", "del b/3"]],
    [0, ["b/1=1 b/2=2 del b/3"]],
  ] as const) {
    const destination = new Destination();
    await mirror(sourceOf([], [batch(6, changes)]), destination, 0, { operationsMax });
    assert.deepEqual(destination.lines, lines);
  }
});

test("with a start revision only changes are mirrored, even if the revision is in the future", async () => {
  for (const [from, lines] of [
    [4, ["b/1=4", "b/1=6"]],
    [6, ["b/1=6"]],
  ] as const) {
    const destination = new Destination();
    const changes = [batch(3, [put("a/1", "3")]), batch(4, [put("a/1", "4")]), batch(6, [put("a/1", "6")])];
    await mirror(sourceOf([put("a/0", "0")], changes), destination, from);
    assert.deepEqual(destination.lines, lines);
  }
});

test("an unreachable destination is retried, and reported once", async () => {
  const away = (): Error => new UnavailableError("nobody there", { code: "UNAVAILABLE", retryable: true });
  const destination = new Destination(away(), away());
  const told: string[][] = [];
  await mirror(sourceOf([put("a/1", "x")], []), destination, 0, { unreachable: (...what) => void told.push(what) });
  assert.deepEqual(destination.lines, ["b/1=x"]);
  assert.deepEqual(told, [["destination", "nobody there"]]);
});

test("permanent errors stop the mirror: a denied request, and compacted changes", async () => {
  const refusal = new AccessError("permission denied", { code: "PERMISSION_DENIED" });
  await assert.rejects(mirror(sourceOf([put("a/1", "x")], []), new Destination(refusal)), refusal);
  const gone = sourceOf([], [batch(5, [], { isWhole: true })]);
  await assert.rejects(mirror(gone, new Destination(), 2), CompactedError);
});
