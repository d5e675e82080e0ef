/** Tests the credentials of calls, error messages, and the fallback of reads when there is no leader. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CallError, isFromLearner, Member } from "./api-client.ts";

test("both forms of a learner's error advise using another member", async (context) => {
  const refusals = [
    { code: 9, message: "etcdserver: rpc not supported for learner" },
    { error: "this member is a learner, which does not answer for the cluster yet" },
  ];
  for (const refusal of refusals) {
    context.mock.method(globalThis, "fetch", async () => Response.json(refusal, { status: 503 }));
    await assert.rejects(new Member().call("/v3/auth/status"), isFromLearner);
  }
});

test("calls carry the browser's certificate, which Firefox leaves out with other credentials", async (context) => {
  const fetched = context.mock.method(globalThis, "fetch", async () => Response.json({}));
  await new Member().call("/v3/auth/status");
  const [, options] = fetched.mock.calls[0]!.arguments as unknown as Parameters<typeof fetch>;
  assert.equal(options!.credentials, "same-origin");
});

test("reads stay serializable until the health probe or a write succeeds", async (context) => {
  context.mock.timers.enable({ apis: ["setTimeout"] });
  let doesAnswer = false;
  const fetched = context.mock.method(
    globalThis,
    "fetch",
    async () => new Response("{}", { status: doesAnswer ? 200 : 503 }),
  );
  Object.assign(globalThis, { document: { hidden: false } });
  const member = new Member();
  const asked: string[] = [];
  const read = (): Promise<string> =>
    member.readWithFallback(async (isSerializable) => {
      asked.push(isSerializable ? "member" : "cluster");
      if (!isSerializable && !doesAnswer) throw new CallError(503, 14, "no leader");
      return "a value";
    });
  const secondPasses = async (): Promise<void> => {
    context.mock.timers.tick(1000);
    await new Promise(setImmediate);
  };

  assert.equal(await read(), "a value");
  await secondPasses();
  await read();
  assert.deepEqual([asked.splice(0), member.areReadsStale.value], [["cluster", "member", "member"], true]);
  doesAnswer = true;
  await secondPasses();
  await read();
  assert.deepEqual([asked.splice(0), member.areReadsStale.value], [["cluster"], false]);

  doesAnswer = false;
  await read();
  doesAnswer = true;
  await member.write("/v3/kv/put", {});
  assert.equal(member.areReadsStale.value, false, "changes do not have to wait");
  await secondPasses();
  assert.equal(fetched.mock.callCount(), 3, "nobody looks for it any more");
});

test("a slow read is not aborted while the health probe succeeds", async (context) => {
  context.mock.timers.enable({ apis: ["setTimeout"] });
  let status = 200;
  context.mock.method(globalThis, "fetch", async () => new Response("", { status }));
  const member = new Member();
  const asked: string[] = [];
  const slow = (isSerializable: boolean, signal: AbortSignal | undefined): Promise<string> => {
    asked.push(isSerializable ? "member" : "cluster");
    if (isSerializable) return Promise.resolve("old");
    return new Promise((resolve, reject) => {
      setTimeout(() => resolve("new"), 5000);
      signal!.addEventListener("abort", () => reject(signal!.reason));
    });
  };
  const outcome = async (): Promise<unknown> => {
    const answer = member.readWithFallback(slow);
    for (const ms of [2000, 3000]) {
      context.mock.timers.tick(ms);
      await new Promise(setImmediate);
    }
    return [await answer, member.areReadsStale.value, asked.splice(0)];
  };
  assert.deepEqual(await outcome(), ["new", false, ["cluster"]]);
  status = 503;
  assert.deepEqual(await outcome(), ["old", true, ["cluster", "member"]]);
});
