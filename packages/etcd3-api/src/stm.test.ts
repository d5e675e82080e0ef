import assert from "node:assert/strict";
import { test } from "node:test";
import { STMConflictError } from "./errors.ts";
import { ByteSpace, type KeyCalls } from "./range.ts";
import type { IRangeRequest, IRangeResponse, ITxnRequest, ITxnResponse } from "./services/kv.ts";
import { type ISTMOptions, Isolation, SoftwareTransaction } from "./stm.ts";

/** A store at revision 10 whose keys were all last changed at revision 5. */
class Store {
  readonly reads: IRangeRequest[] = [];
  readonly commits: ITxnRequest[] = [];
  conflicts = 0;

  readonly calls = {
    range: async (request: IRangeRequest) => {
      this.reads.push(request);
      const kvs = [{ key: request.key, value: Buffer.from("7"), mod_revision: "5" }];
      return { header: { revision: "10" }, kvs, count: "1" } as unknown as IRangeResponse;
    },
    txn: async (request: ITxnRequest) => {
      this.commits.push(request);
      return { succeeded: this.conflicts-- <= 0 } as ITxnResponse;
    },
  } as unknown as KeyCalls;

  begin(options: Partial<ISTMOptions> = {}): SoftwareTransaction {
    const defaults = { retries: 3, prefetch: [], isolation: Isolation.SerializableSnapshot };
    return new SoftwareTransaction(this.calls, new ByteSpace("app/"), { ...defaults, ...options });
  }
}

test("all reads are of one revision, each key is read once, and own writes are seen", async () => {
  const store = new Store();
  await store.begin().transact(async (tx) => {
    await Promise.all([tx.get("a"), tx.get("b"), tx.get("a")]);
    await tx.put("a").value("8");
    assert.equal(await tx.get("a").number(), 8);
    await tx.delete().prefix("b");
    assert.equal(await tx.get("b").exists(), false);
  });
  assert.deepEqual(store.reads, [{ key: Buffer.from("app/a") }, { key: Buffer.from("app/b"), revision: "10" }]);
});

test("the commit checks that no read key has changed, nor any written key since the first read", async () => {
  const store = new Store();
  await store.begin().transact(async (tx) => {
    await tx.get("a");
    await tx.put("b").value("1");
    await tx.put("b").value("2");
  });
  const [{ compare, success }] = store.commits as [ITxnRequest];
  assert.deepEqual(
    compare!.map((each) => [String(each.key), each.target, each.result, each.mod_revision]),
    [
      ["app/a", "Mod", "Equal", "5"],
      ["app/b", "Mod", "Less", 11],
    ],
  );
  assert.deepEqual(
    success!.map((each) => String(each.request_put!.value)),
    ["2"],
  );
});

test("after a conflict the function runs again with fresh state, until its retries are used up", async () => {
  const store = new Store();
  store.conflicts = 2;
  let runs = 0;
  const run = (tx: SoftwareTransaction): PromiseLike<unknown> => tx.put(`key-${runs++}`).value("1");
  await store.begin({ retries: 2 }).transact(run);
  assert.deepEqual([runs, store.commits.at(-1)!.success!.length], [3, 1]);
  store.conflicts = 2;
  await assert.rejects(store.begin({ retries: 1 }).transact(run), STMConflictError);
});

test("an exception from the function is rethrown, and nothing is written", async () => {
  const store = new Store();
  const failure = store.begin().transact(async (tx) => {
    await tx.put("a").value("1");
    throw new Error("sold out");
  });
  await assert.rejects(failure, /sold out/);
  assert.equal(store.commits.length, 0);
});
