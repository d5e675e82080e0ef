/** Resolver cases that coredns.txt does not cover. */
import assert from "node:assert/strict";
import { it } from "node:test";
import type { Replica } from "@quorate/client";
import { decode, encode, type Question, type RecordType } from "dns-packet";
import * as fc from "fast-check";
import { respond } from "./messages.ts";
import { keyOf } from "./names.ts";
import { Resolver } from "./resolver.ts";
import { readService, type Service } from "./service.ts";
import { ServiceDirectory } from "./service-directory.ts";

/** Returns a resolver for these names in example.local, attached to `lease` unless it is 0. */
function resolverOf(names: Readonly<Record<string, unknown>>, lease = 0n): Resolver {
  const services = new Map(
    Object.entries(names).map(([name, value]) => [keyOf(`${name}.example.local`), readService(value)]),
  );
  const replica = {
    revision: 1,
    has: (key: string) => services.has(key),
    keys: () => services.keys(),
    entry: (key: string) => ({ value: services.get(key), lease }),
  };
  return new Resolver(new ServiceDirectory(replica as unknown as Replica<Service>), ["example.local"]);
}

it("all TXT values below a name are returned, split into strings that fit", () => {
  const resolver = resolverOf({ "a.note": { text: "x".repeat(300) }, "b.note": { text: "short" } });
  const { answers } = resolver.resolve({ name: "note.example.local", type: "TXT" });
  const pieces = answers!.map((record) =>
    "data" in record ? (record.data as Buffer[]).map(({ length }) => length) : [],
  );
  assert.deepEqual(pieces, [[255, 45], [5]]);
});

it("a key with a lease has a DNS TTL of at most 30 s", () => {
  const resolver = resolverOf({ long: { host: "10.0.0.1" }, short: { host: "10.0.0.2", ttl: 5 } }, 7n);
  const ttlOf = (name: string): unknown =>
    resolver.resolve({ name, type: "A" }).answers!.map((record) => "ttl" in record && record.ttl);
  assert.deepEqual([ttlOf("long.example.local"), ttlOf("short.example.local")], [[30], [5]]);
});

it("CNAME loops and long chains terminate", () => {
  const names = Array.from({ length: 60 }, (_, i) => `n${i}`);
  const all = names.flatMap((from) => names.map((to) => [`${to}.${from}`, { host: `${to}.example.local` }]));
  const resolver = resolverOf({ ...Object.fromEntries(all), "address.n59": { host: "10.0.0.1" } });
  const { answers } = resolver.resolve({ name: "n0.example.local", type: "A" });
  assert(answers!.some((record) => record.type === "A"));
});

it("any stored value yields a valid response", async () => {
  const host = fc.oneof(
    fc.string(),
    fc.ipV4(),
    fc.ipV6(),
    fc.domain(),
    fc.constantFrom("a.example.local", "a..b", "fe80::1%eth0"),
  );
  const number = fc.integer();
  const service = fc.record(
    {
      host,
      text: fc.string({ maxLength: 600 }),
      port: number,
      priority: number,
      weight: number,
      ttl: number,
      targetstrip: number,
      mail: fc.boolean(),
    },
    { requiredKeys: ["host"] },
  );
  const names = fc.dictionary(
    fc.oneof(fc.constantFrom("a", "b.a", "x.ns.dns", "apex.dns"), fc.string()),
    service.filter(isReadable),
  );
  const types: readonly RecordType[] = ["A", "AAAA", "SRV", "MX", "TXT", "CNAME", "PTR", "NS"];
  const question: fc.Arbitrary<Question> = fc.record({
    name: fc.constantFrom("a.example.local", "*.example.local", "example.local"),
    type: fc.constantFrom(...types),
  });
  await fc.assert(
    fc.property(names, question, (names, question) => {
      const resolver = resolverOf(names);
      const response = respond(
        encode({ type: "query", questions: [question] }),
        (question) => resolver.resolve(question),
        65_535,
      )!;
      decode(response);
      assert.equal(decode.bytes, response.length);
    }),
    { numRuns: 300, seed: 1 },
  );
});

function isReadable(value: unknown): boolean {
  try {
    readService(value);
    return true;
  } catch {
    return false;
  }
}
