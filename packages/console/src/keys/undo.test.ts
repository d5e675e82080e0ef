/** Undoes deletions in generated histories, while another client writes and requests get lost. */
import assert from "node:assert/strict";
import type { TxnRequest, Version } from "@quorate/changes";
import { ModelStore, textOf, type Write, writesOf } from "@quorate/changes/testing";
import { property } from "@quorate/platform/testing";
import * as fc from "fast-check";
import { CallError, Member } from "../member/api-client.ts";
import { rangeBelow } from "./key-calls.ts";
import { type DeletedBatch, type UndoProgress, undo } from "./undo.ts";

const KEYS = ["a", "b", "c"];
const writes = writesOf(KEYS);

/** What happens at one write: another client's write just before it, and its fate. */
interface Step {
  readonly rival: Write[];
  readonly fate: "answered" | "lost" | "unanswered";
}

const step = fc.record({
  rival: writes.map((all) => all.slice(0, 1)),
  fate: fc.constantFrom("answered", "answered", "lost", "unanswered"),
});
const cases = fc.record({
  before: writes,
  later: writes.map((all) => all.slice(3)),
  steps: fc.array(step, { maxLength: 3 }),
});

/** Serves the three requests that an undo makes. */
class ModelMember extends Member {
  /** The puts of the undo that were applied. */
  readonly written: string[] = [];
  readonly #store: ModelStore;
  readonly #steps: Step[];

  constructor(store: ModelStore, steps: readonly Step[]) {
    super();
    this.#store = store;
    this.#steps = [...steps];
  }

  override async ask(path: string, request: object | null): Promise<Response> {
    if (path === "/v3/kv/txn") return Response.json(this.#txn(decoded(request) as TxnRequest));
    if (path === "/v3/kv/range") {
      const kvs = this.#store.keysAt((request as { revision: number }).revision).map(jsonOf);
      return Response.json({ header: { revision: this.#store.revision }, kvs, count: kvs.length });
    }

    const { modRevision, createRevision, value, lease } = this.#store.lastRecord(
      /^\/kv\/(\w)\?history/.exec(path)![1]!,
    )!;
    const put = { version: 1, value: textOf(value), lease: lease === 0n ? undefined : lease.toString(16) };
    return new Response(`${JSON.stringify({ revision: modRevision, ...(createRevision > 0 && put) })}\n`);
  }

  #txn(request: TxnRequest): object {
    const { rival = [], fate = "answered" } = (request.compare && this.#steps.shift()) ?? {};
    this.#store.write(rival);

    const put = request.success[0]!.requestPut;
    const present = put && this.#store.get(textOf(put.key));
    const response = fate === "lost" ? null : this.#store.txn(request);
    if (put && response?.succeeded) {
      assert.equal(present, undefined, "no key is overwritten");
      this.written.push(entryOf(put));
    }
    if (fate !== "answered") throw new CallError(0, 14, "the member does not answer");

    const responses = response!.responses.map(({ responseRange }) => ({
      response_range: { kvs: responseRange?.kvs.map(jsonOf) },
    }));
    return { ...response, responses };
  }
}

function entryOf({ key, value }: Pick<Version, "key" | "value">): string {
  return `${textOf(key)}=${textOf(value)}`;
}

function jsonOf({ key, value, lease, createRevision, modRevision }: Version): object {
  const bytes = { key: Buffer.from(key).toString("base64"), value: Buffer.from(value).toString("base64") };
  return { ...bytes, lease: `${lease}`, create_revision: `${createRevision}`, mod_revision: `${modRevision}` };
}

function decoded(request: object | null): unknown {
  return JSON.parse(JSON.stringify(request), (name, field) => {
    if (name === "key" || name === "value") return Buffer.from(field, "base64");
    return name === "lease" ? BigInt(field) : field;
  });
}

/** Tries the undo until it finishes, and resolves with its last report. */
async function undoFully(member: Member, batch: DeletedBatch): Promise<UndoProgress> {
  const reports: UndoProgress[] = [];
  for (;;) {
    try {
      await undo(member, batch, reports.at(-1) ?? null, (progress) => reports.push(progress));
      return reports.at(-1)!;
    } catch (error) {
      if (!(error instanceof CallError)) throw error;
      assert.notEqual(reports.at(-1)!.doubtful, null);
    }
  }
}

property(
  "an undo puts back the permanent keys that nobody has touched, once each and in their order",
  async (round) => {
    const holds = fc.property(cases, async ({ before, later, steps }) => {
      const store = new ModelStore().write(before);
      const deleted = store.keysAt().sort((a, b) => a.createRevision - b.createRevision);
      fc.pre(deleted.length > 0);

      store.clear();
      const batch = { range: rangeBelow(new Uint8Array()), revision: store.revision, count: deleted.length };
      store.write(later);
      const touched = deleted.filter(({ key }) => store.lastRecord(textOf(key))!.modRevision > batch.revision);

      const member = new ModelMember(store, steps);
      const { backCount, changedSince, leased } = await undoFully(member, batch);
      assert.equal(backCount + changedSince.length + leased.length, deleted.length);

      const allowed = deleted.filter((record) => record.lease === 0n && !touched.includes(record)).map(entryOf);
      const raced = new Set(steps.flatMap(({ rival }) => rival.map(({ key }) => key)));
      const isCalm = (entry: string): boolean => !raced.has(entry[0]!);
      assert.ok(member.written.every((entry) => allowed.includes(entry)));
      assert.deepEqual(member.written.filter(isCalm), allowed.filter(isCalm));

      for (const record of deleted.filter((each) => isCalm(entryOf(each)))) {
        const key = textOf(record.key);
        const now = store.get(key);
        const isBack = record.lease === 0n && now?.lease === 0n && entryOf(now) === entryOf(record);
        assert.equal(changedSince.includes(key), touched.includes(record) && !isBack);
        assert.equal(leased.includes(key), !touched.includes(record) && record.lease !== 0n);
      }
    });
    await fc.assert(holds, round.runs(500));
  },
);
