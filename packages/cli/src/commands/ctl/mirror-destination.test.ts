import assert from "node:assert/strict";
import { test } from "node:test";
import { CompareTarget } from "@quorate/api";
import type { Init, RequestOp, TxnRequest } from "@quorate/api/messages";
import { AccessError, UnknownOutcomeError } from "@quorate/client";
import type { Cluster } from "@quorate/client/cluster";
import { Destination } from "./mirror-destination.ts";

/** A fake store whose transactions support only single keys. */
class FakeStore {
  readonly keys: Map<string, { value: string; revision: number }> = new Map();
  #revision = 7;
  /** If true, the next transaction is delayed, and fails with an unknown outcome. */
  keepsNext = false;
  kept: TxnRequest | null = null;
  refusesReads = false;

  async call(_method: object, request: TxnRequest): Promise<object> {
    if (this.refusesReads && request.compare.length > 0) {
      throw new AccessError("permission denied", { code: "PERMISSION_DENIED" });
    }
    if (!this.keepsNext) return this.apply(request);
    this.keepsNext = false;
    this.kept = request;
    throw new UnknownOutcomeError("the member has stopped answering", { code: "UNAVAILABLE" });
  }

  apply({ compare, success }: TxnRequest): object {
    const succeeded = compare.every(({ key, target, modRevision }) => {
      const revision = this.keys.get(String(key))?.revision ?? 0;
      return target === CompareTarget.MOD ? revision === modRevision : revision > 0;
    });
    if (succeeded) {
      this.#revision++;
      for (const { requestPut: put, requestDeleteRange: deletion } of success) {
        if (put === undefined) this.keys.delete(String(deletion!.key));
        else {
          const value = put.ignoreValue ? this.keys.get(String(put.key))!.value : String(put.value);
          this.keys.set(String(put.key), { value, revision: this.#revision });
        }
      }
    }
    return { succeeded, header: { revision: this.#revision } };
  }

  get lines(): string {
    return [...this.keys].map(([key, { value }]) => `${key}=${value}`).join(" ");
  }
}

const put = (key: string, value: string): Init<RequestOp> => ({
  requestPut: { key: Buffer.from(key), value: Buffer.from(value) },
});
const deletion = (key: string): Init<RequestOp> => ({ requestDeleteRange: { key: Buffer.from(key) } });

function made(): { store: FakeStore; destination: Destination } {
  const store = new FakeStore();
  return { store, destination: new Destination(store as unknown as Cluster) };
}

test("a delayed write with an unknown outcome cannot overwrite newer puts or deletions of its keys", async () => {
  for (const [first, newer, lines] of [
    ["mark", [put("a", "new")], "mark=1 a=new"],
    ["mark", [deletion("a")], "mark=1"],
    ["a", [put("a", "new")], "a=new"],
    ["a", [deletion("a")], ""],
  ] as const) {
    const { store, destination } = made();
    await destination.write([put(first, "1")]);
    store.keepsNext = true;
    await assert.rejects(destination.write([put("a", "old")]), UnknownOutcomeError);
    await destination.write([put("a", "old")]);
    await destination.write(newer);
    store.apply(store.kept!);
    assert.equal(store.lines, lines);
  }
});

test("writes succeed concurrently, and when other clients change or delete mirrored keys", async () => {
  const { store, destination } = made();
  await destination.write([put("a", "1")]);
  store.apply({ compare: [], success: [put("a", "theirs")] } as unknown as TxnRequest);
  await Promise.all([put("b", "1"), put("c", "1"), put("d", "1")].map((each) => destination.write([each])));
  store.apply({ compare: [], success: [deletion("a")] } as unknown as TxnRequest);
  await Promise.all([put("b", "2"), put("c", "2"), deletion("d")].map((each) => destination.write([each])));
  assert.equal(store.lines, "b=2 c=2");
});

test("mirroring works for a user with write-only permission", async () => {
  const { store, destination } = made();
  store.refusesReads = true;
  for (const value of ["1", "2", "3"]) await destination.write([put("a", value)]);
  assert.equal(store.lines, "a=3");
});
