/** Undoes deletions in generated histories, while another client writes and requests get lost. */
import assert from "node:assert/strict";
import type { TxnRequest, Version } from "@quorate/changes";
import { ModelStore, textOf, type Write, writesOf } from "@quorate/changes/testing";
import { property } from "@quorate/platform/testing";
import * as fc from "fast-check";
import { CallError, Member } from "../member/api-client.ts";
import { rangeBelow } from "./key-calls.ts";
import { undo as sharedUndo } from "./shared-undo.ts";
import { type UndoProgress, undo } from "./undo.ts";

const KEYS = ["a", "b", "c"];
const writes = writesOf(KEYS);

/** What happens at one write: another client's put just before it, and its fate. */
interface Step {
  readonly rival: Write[];
  readonly fate: "answered" | "lost" | "unanswered";
}

interface Case {
  readonly before: Write[];
  readonly later: Write[];
  readonly steps: Step[];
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

    const response = fate === "lost" ? null : this.#store.txn(request);
    if (fate !== "answered") throw new CallError(0, 14, "the member does not answer");

    const responses = response!.responses.map(({ responseRange }) => ({
      response_range: { kvs: responseRange?.kvs.map(jsonOf) },
    }));
    return { ...response, responses };
  }
}

function jsonOf({ key, value, lease, createRevision, modRevision }: Version): object {
  const bytes = { key: Buffer.from(key).toString("base64"), value: Buffer.from(value).toString("base64") };
  return { ...bytes, lease: `${lease}`, create_revision: `${createRevision}`, mod_revision: `${modRevision}` };
}

function decoded(request: object | null): unknown {
  const text = JSON.stringify(request).replace(/_([a-z])/g, (_, letter) => letter.toUpperCase());
  return JSON.parse(text, (name, field) => {
    if (name === "key" || name === "value") return Buffer.from(field, "base64");
    if (name === "requestPut") return { ...field, lease: BigInt(field.lease ?? 0) };
    return name === "modRevision" ? Number(field) : field;
  });
}

/** Deletes all keys, and tries the undo until it finishes. */
async function play({ before, later, steps }: Case, undoing: typeof undo) {
  const store = new ModelStore().write(before);
  const count = store.keysAt().length;
  fc.pre(count > 0);
  store.clear();
  const batch = { range: rangeBelow(new Uint8Array()), revision: store.revision, count };
  store.write(later);

  const member = new ModelMember(store, steps);
  const reports: UndoProgress[] = [];
  for (;;) {
    try {
      await undoing(member, batch, reports.at(-1) ?? null, (progress) => reports.push(progress));
      return { records: store.records, reports };
    } catch (error) {
      if (!(error instanceof CallError)) throw error;
    }
  }
}

property("the undo writes and reports the same by the shared rule", async (round) => {
  const holds = fc.asyncProperty(cases, async (each) => {
    assert.deepEqual(await play(each, sharedUndo), await play(each, undo));
  });
  await fc.assert(holds, round.runs(500));
});
