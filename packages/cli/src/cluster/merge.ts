/** Compares an old cluster's keys with those of the running cluster, and applies the changes. lifecycle's merge-plan.ts decides on each key. */
import { CompareResult, CompareTarget } from "@quorate/api";
import { type KeyValue, RangeRequest, RangeResponse, TxnRequest, TxnResponse } from "@quorate/api/messages";
import type { RescueRevisions } from "@quorate/health";
import { type KeyState, type MergeStep, mergeStepOf } from "@quorate/lifecycle/disaster-recovery/merge-plan";
import { NO_BYTES } from "@quorate/world";
import type { Endpoint } from "./endpoint.ts";

export interface Change extends MergeStep {
  readonly key: Uint8Array;
  /** Empty for a delete. */
  readonly value: Uint8Array;
  /** The key's revision in the running cluster when the change was planned; 0 if it did not exist. */
  readonly modRevision: number;
}

const PAGE_KEYS_MAX = 1000;
const PAGE_BYTES = 1024 * 1024;

/**
 * The deletes first, then the puts in the old cluster's order. The names of all old keys and the values of the changed ones are held in
 * memory. Rejects with an Error for people.
 */
export async function changesOf(snapshotPath: string, endpoint: Endpoint, rescue: RescueRevisions): Promise<Change[]> {
  const oldKeys = await keysIn(snapshotPath, rescue.shared);
  const rescued = await namesAt(endpoint, rescue.first);
  const changes: (Change & { readonly order: number })[] = [];
  const compare = (name: string, current: KeyState | undefined): void => {
    const old = oldKeys.get(name);
    oldKeys.delete(name);
    const step = mergeStepOf({ old, current, wasRescued: rescued?.has(name) ?? null }, rescue);
    if (step === null) return;
    const states = {
      value: old?.value ?? NO_BYTES,
      order: old?.modRevision ?? 0,
      modRevision: current?.modRevision ?? 0,
    };
    changes.push({ ...step, ...states, key: Buffer.from(name, "latin1") });
  };
  for await (const current of allKeys(endpoint, { revision: 0, keysOnly: false })) compare(nameOf(current), current);
  for (const name of oldKeys.keys()) compare(name, undefined);
  return changes.sort((a, b) => a.order - b.order);
}

/** Resolves with false, and changes nothing, if the key has been written since the change was planned. */
export async function applyChange({ change, key, value, modRevision }: Change, endpoint: Endpoint): Promise<boolean> {
  const { succeeded } = await endpoint.call("/etcdserverpb.KV/Txn", TxnRequest, TxnResponse, {
    compare: [{ key, target: CompareTarget.MOD, result: CompareResult.EQUAL, modRevision }],
    success: [change === "put" ? { requestPut: { key, value } } : { requestDeleteRange: { key } }],
  });
  return succeeded;
}

async function keysIn(snapshotPath: string, sharedRevision: number): Promise<Map<string, KeyState>> {
  const { visitSnapshotRecords } = await import("@quorate/server/offline");
  const keys = new Map<string, KeyState>();
  const visit = (record: KeyValue): void => {
    const { createRevision, modRevision, lease } = record;
    const value = modRevision > sharedRevision ? Buffer.from(record.value) : NO_BYTES;
    if (createRevision === 0) keys.delete(nameOf(record));
    else keys.set(nameOf(record), { createRevision, modRevision, lease, value });
  };
  await visitSnapshotRecords(snapshotPath, visit, () => {});
  return keys;
}

/** Null if the revision is compacted. */
async function namesAt(endpoint: Endpoint, revision: number): Promise<Set<string> | null> {
  const names = new Set<string>();
  try {
    for await (const each of allKeys(endpoint, { revision, keysOnly: true })) names.add(nameOf(each));
    return names;
  } catch (error) {
    if (!(error as Error).message.includes("required revision has been compacted")) throw error;
    return null;
  }
}

/** `revision` 0: that of the first page. */
async function* allKeys(endpoint: Endpoint, wanted: { revision: number; keysOnly: boolean }): AsyncGenerator<KeyValue> {
  let request = { ...wanted, key: Buffer.of(0), rangeEnd: Buffer.of(0), limit: 10 };
  for (;;) {
    const { header, kvs, more } = await endpoint.call("/etcdserverpb.KV/Range", RangeRequest, RangeResponse, request);
    yield* kvs;
    if (!more) return;
    const sizeBytes = kvs.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
    const limit = Math.min(PAGE_KEYS_MAX, 2 * kvs.length, Math.ceil((kvs.length * PAGE_BYTES) / sizeBytes));
    const key = Buffer.concat([kvs.at(-1)!.key, Buffer.of(0)]);
    request = { ...request, key, limit, revision: request.revision || header!.revision };
  }
}

/** A key as a string with one character for each byte. */
function nameOf({ key }: KeyValue): string {
  return Buffer.from(key).toString("latin1");
}
