import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededRandom } from "@quorate/platform/simulated";
import { Balancer, type GatewayEndpoint } from "./balancer.ts";

function picks(balancer: Balancer, count: number, tried: readonly GatewayEndpoint[] = []): string {
  return Array.from({ length: count }, () => balancer.pick(new Set(tried))?.host ?? "-").join("");
}

test("endpoints are chosen round-robin, and inactive ones only when no other is left", () => {
  const [a, b, c] = [
    { host: "a", port: 1 },
    { host: "b", port: 1 },
    { host: "c", port: 1 },
  ] as const;
  const balancer = new Balancer([a, b, c], new SeededRandom(1));
  assert.equal(picks(balancer, 6), "abcabc");
  balancer.inactive.add(b);
  assert.equal(picks(balancer, 4), "acac");
  assert.equal(picks(balancer, 2, [a, c]), "bb");
  assert.equal(picks(balancer, 1, [a, b, c]), "-");
});

test("the lowest priority with an active endpoint gets the connections, by weight", () => {
  const endpoints = [
    { host: "z", port: 1, priority: 2 },
    { host: "a", port: 1, priority: 1, weight: 1 },
    { host: "b", port: 1, priority: 1, weight: 3 },
    { host: "c", port: 1, priority: 1, weight: 0 },
  ];
  const balancer = new Balancer(endpoints, new SeededRandom(1));
  const picked = picks(balancer, 100_000);
  const percents = [..."abcz"].map((host) => Math.round((picked.split(host).length - 1) / 1000));
  assert.deepEqual(percents, [25, 74, 1, 0]);
  for (const endpoint of endpoints.slice(1)) balancer.inactive.add(endpoint);
  assert.equal(picks(balancer, 3), "zzz");
});
