import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededRandom } from "@quorate/platform/simulated";
import { vitalsHeaders, vitalsIn } from "./vitals-header.ts";

const LOCAL = { clusterId: 0xc1n, memberId: 2n ** 64n - 1n };

test("vitals are read as they were written, and a damaged header gives valid vitals or none", () => {
  const random = new SeededRandom(1);
  const coin = () => random.below(2) === 0;
  for (let i = 0; i < 2000; i++) {
    const flags = {
      isServing: coin(),
      isImpaired: coin(),
      isWaiting: coin(),
      isWaitingLong: coin(),
      isStarved: coin(),
      isSendingSnapshot: coin(),
    };
    const vitals = { term: random.below(1000), lastIndex: random.below(2 ** 30), ...flags, wantsNewLeader: coin() };
    const isPadded = coin();
    const headers = vitalsHeaders(LOCAL, vitals, isPadded);
    assert.deepEqual(vitalsIn(headers, LOCAL.clusterId), { from: LOCAL.memberId, vitals, isPadded });

    const text = headers["x-quorate-vitals"]!;
    const at = random.below(text.length);
    const damaged = text.slice(0, at) + '-.e9"{['[random.below(7)] + text.slice(at + random.below(3));
    const { term = 0, lastIndex = 0 } = vitalsIn({ "x-quorate-vitals": damaged }, LOCAL.clusterId)?.vitals ?? {};
    assert.ok(
      [term, lastIndex].every((count) => Number.isSafeInteger(count) && count >= 0),
      damaged,
    );
  }
});

test("JSON that is not an object gives no vitals", () => {
  for (const text of ["", "null", "1", '"c1"', "[]"]) assert.equal(vitalsIn({ "x-quorate-vitals": text }, 0xc1n), null);
});
