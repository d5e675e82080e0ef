import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLog, type Timers } from "@quorate/platform";
import { UNREACHABLE_JOINER } from "../bootstrap/operator-advice.ts";
import { JoinClient } from "./join-client.ts";
import type { JoinAnswer } from "./join-service.ts";

const OWN = { code: "", peerUrl: "https://10.0.0.2:2380" };
const CERTIFICATE = { ...OWN, wants: "certificate" } as const;
const PLACE = { ...OWN, wants: "place" } as const;
const PLACED: JoinAnswer = { kind: "place", clusterId: "7", members: [] };
const LATER: JoinAnswer = { kind: "later", why: "too many learners" };
const DOWN = new Error("connect ECONNREFUSED");
const TIMEOUT = new Error("request timed out");

/** A client whose requests have these outcomes in turn, and the last one from then on. TIMEOUT takes ten seconds. */
function clientOf(outcomes: readonly (JoinAnswer | Error)[], peers = ["a:1"], isPatient = false) {
  const asked: string[] = [];
  let nowMs = 0;
  const clock = { wallMs: () => nowMs, monotonicMs: () => nowMs };
  const after = (delayMs: number, fire: () => void): void => {
    nowMs += delayMs;
    fire();
  };
  const post = async (peer: string): Promise<JoinAnswer> => {
    const outcome = outcomes[asked.push(peer) - 1] ?? outcomes.at(-1)!;
    if (outcome === TIMEOUT) nowMs += 10_000;
    if (outcome instanceof Error) throw outcome;
    return outcome;
  };
  const deps = { clock, timers: { after } as unknown as Timers, log: silentLog, isPatient };
  return { client: new JoinClient(peers, post, deps), asked, elapsedMs: clock.monotonicMs };
}

test("a redirect is followed immediately, and the join token's members remain as a fallback", async () => {
  const { client, asked, elapsedMs } = clientOf([{ kind: "elsewhere", peers: ["b:1"] }, DOWN, PLACED]);
  assert.equal(await client.ask(PLACE), PLACED);
  assert.deepEqual([asked, elapsedMs()], [["a:1", "b:1", "a:1"], 0]);
});

test("a start fails after ten seconds without a response, or two minutes if unattended, and a response resets the timeout", async () => {
  for (const [isPatient, limitMs] of [
    [false, 10_000],
    [true, 120_000],
  ] as const) {
    const { client, elapsedMs } = clientOf([DOWN, DOWN, LATER, DOWN], ["a:1"], isPatient);
    await assert.rejects(client.ask(CERTIFICATE), /no member of the \w+.* answers: a:1: connect ECONNREFUSED/);
    assert.equal(elapsedMs(), 1000 + limitMs);
  }
});

test("a rejection is final, and says whether the member was removed", async () => {
  const { client, asked } = clientOf([{ kind: "refused", why: "it was removed", isRemoved: true }, PLACED]);
  await assert.rejects(client.ask(PLACE), { message: "it was removed", wasRemoved: true });
  assert.equal(asked.length, 1);
});

test("a member's certificate that is not valid at this time is blamed on a clock", async () => {
  for (const code of ["CERT_HAS_EXPIRED", "CERT_NOT_YET_VALID"]) {
    await assert.rejects(
      clientOf([Object.assign(new Error(code), { code })]).client.ask(CERTIFICATE),
      /machine's clock/,
    );
  }
});

test("a request to be added as a learner is retried after probe timeouts, and abandoned after three in a row", async () => {
  const unreached: JoinAnswer = { kind: "refused", why: `${UNREACHABLE_JOINER} ${OWN.peerUrl}: request timed out` };
  assert.equal(await clientOf([unreached, unreached, LATER, unreached, unreached, PLACED]).client.ask(PLACE), PLACED);
  const { client, asked } = clientOf([unreached]);
  await assert.rejects(client.ask(PLACE), { message: unreached.why });
  assert.equal(asked.length, 3);
});

test("a request to be added as a learner is retried after a timeout, because it may have succeeded", async () => {
  assert.equal(await clientOf([LATER, TIMEOUT, TIMEOUT, PLACED]).client.ask(PLACE), PLACED);
  for (const [question, count] of [
    [PLACE, 3],
    [CERTIFICATE, 1],
  ] as const) {
    const { client, asked } = clientOf([TIMEOUT]);
    await assert.rejects(client.ask(question), /request timed out/);
    assert.equal(asked.length, count);
  }
});
