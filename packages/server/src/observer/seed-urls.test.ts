import assert from "node:assert/strict";
import { test } from "node:test";
import { configOf } from "@quorate/host/config/config";
import { givenSeeds, seedsInDns } from "./seed-urls.ts";

const OWN_URL = "http://10.0.0.9:2380";
const configWith = (flags: Record<string, string> = {}) =>
  configOf(new Map(Object.entries({ name: "o", "initial-advertise-peer-urls": OWN_URL, ...flags })), false);

test("seeds come from the flags and from DNS, whether or not those list the observer", async () => {
  assert.deepEqual(givenSeeds(configWith()), []);
  assert.deepEqual(givenSeeds(configWith({ "initial-cluster": `a=http://a:2380,o=${OWN_URL}` })), ["http://a:2380"]);
  assert.deepEqual(givenSeeds(configWith({ "initial-cluster": `a=${OWN_URL}` })), [OWN_URL]);
  const names = {
    addresses: async () => ["10.0.0.1"],
    services: async (name: string) =>
      name === "_etcd-server._tcp.example.test"
        ? [{ target: "a.example.test.", port: 2380 }]
        : Promise.reject(new Error("none")),
  };
  const found = await seedsInDns(configWith({ "discovery-srv": "example.test" }), names);
  assert.deepEqual(found, { urls: ["http://a.example.test:2380"], problems: [] });
  assert.equal((await seedsInDns(configWith({ "discovery-srv": "other.test" }), names)).problems.length, 2);
});
