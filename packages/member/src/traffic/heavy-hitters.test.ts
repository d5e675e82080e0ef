import assert from "node:assert/strict";
import { test } from "node:test";
import type { Usage } from "@quorate/api/messages";
import { HEAVY_HITTER_WINDOW_MS, heavyHittersIn } from "./heavy-hitters.ts";

const SECONDS = HEAVY_HITTER_WINDOW_MS / 1000;

function putting(user: string, address: string, perSecond: number, inFlight: number): Usage {
  const calls = perSecond * SECONDS;
  const figures = {
    calls,
    changes: calls,
    timeMicros: inFlight * SECONDS * 1e6,
    bytesIn: 0,
    bytesOut: 0,
    scannedKeys: 0,
  };
  return { user, address, program: "p", method: "Put", prefix: `${user}/*`, ...figures };
}

function foundIn(...details: Usage[]): string[] {
  const found = heavyHittersIn({ details, clients: details, methods: [], prefixes: [] }, HEAVY_HITTER_WINDOW_MS);
  return found.map(({ excess, inFlight, forRoot }) => `${excess} ${inFlight} ${forRoot!.user} ${forRoot!.address}`);
}

test("a user who keeps most writes in flight floods a member, from one machine or several", () => {
  const pay = putting("pay", "b", 30, 8);
  assert.deepEqual(foundIn(putting("ads", "a", 8000, 2000), pay), ["queue 2000 ads a"]);
  assert.deepEqual(foundIn(putting("ads", "a", 900, 300), putting("ads", "c", 900, 300), pay), ["queue 600 ads "]);
});

test("neither fast writes, nor writes behind a stalled disk, nor an even load are a flood", () => {
  assert.deepEqual(foundIn(putting("ads", "a", 20_000, 100)), []);
  assert.deepEqual(foundIn(putting("ads", "a", 200, 3000)), []);
  assert.deepEqual(foundIn(putting("ads", "a", 4000, 900), putting("pay", "b", 4000, 900)), []);
});
