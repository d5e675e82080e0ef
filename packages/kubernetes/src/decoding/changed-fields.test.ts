import assert from "node:assert/strict";
import { test } from "node:test";
import { changedFields } from "./changed-fields.ts";
import { inlineOf } from "./yaml.ts";

/** The changes between two specs. `owned` has each manager's tree below "f:spec" in the later version. */
function changes(before: unknown, after: unknown, owned: Readonly<Record<string, object>> = {}): string[] {
  const managedFields = Object.entries(owned).map(([manager, tree]) => ({ manager, fieldsV1: { "f:spec": tree } }));
  return changedFields(
    { metadata: { resourceVersion: "1" }, spec: before },
    { metadata: { resourceVersion: "2", managedFields }, spec: after },
  ).map((each) => `${each.path}: ${inlineOf(each.before)} > ${inlineOf(each.after)} by ${each.manager}`);
}

test("each changed field has the manager that owns it now, and a removed one has none", () => {
  const owned = { scaler: { "f:replicas": {} }, helm: { "f:paused": {}, "f:labels": { ".": {}, "f:a.b/c": {} } } };
  const [before, after] = [
    { replicas: 1, paused: true, old: 1 },
    { replicas: 3, paused: true, labels: { "a.b/c": "x" }, ip: 1 },
  ];
  assert.deepEqual(changes(before, after, owned), [
    "spec.replicas: 1 > 3 by scaler",
    'spec.labels["a.b/c"]: undefined > "x" by helm',
    "spec.ip: undefined > 1 by undefined",
    "spec.old: 1 > undefined by undefined",
  ]);
});

test("a list's items are paired by the keys of the managed fields, wherever they stand", () => {
  const [tcp, udp] = [
    { port: 53, protocol: "TCP" },
    { port: 53, protocol: "UDP" },
  ];
  const owned = {
    helm: { "f:ports": { [`k:${JSON.stringify(tcp)}`]: { ".": {}, "f:port": {} } } },
    edit: {
      "f:ports": { [`k:${JSON.stringify(tcp)}`]: { "f:to": {} }, [`k:${JSON.stringify(udp)}`]: { "f:port": {} } },
    },
  };
  assert.deepEqual(changes({ ports: [{ ...tcp, to: 1 }] }, { ports: [udp, { ...tcp, to: 2 }] }, owned), [
    "spec.ports[port=53,protocol=UDP].port: undefined > 53 by edit",
    'spec.ports[port=53,protocol=UDP].protocol: undefined > "UDP" by undefined',
    "spec.ports[port=53,protocol=TCP].to: 1 > 2 by edit",
  ]);
  assert.match(
    changes({ ports: [tcp, udp] }, { ports: [udp, tcp] }, owned).join("\n"),
    /^spec.ports: .* by undefined$/,
  );
});

test("the owner of a set's other items is not blamed for a removed one", () => {
  const owned = { first: { "f:set": { 'v:"a"': {} } }, third: { "f:set": { 'v:"c"': {} } } };
  assert.deepEqual(changes({ set: ["a", "b"] }, { set: ["a", "c"] }, owned), [
    'spec.set[c]: undefined > "c" by third',
    'spec.set[b]: "b" > undefined by undefined',
  ]);
});

test("the field manager of a whole value has written each change in it", () => {
  const owned = { helm: { "f:args": {}, "f:rules": {} } };
  assert.deepEqual(changes({ args: ["a"], rules: [{ to: 1 }] }, { args: ["a", "b"], rules: [{ to: 2 }] }, owned), [
    'spec.args: ["a"] > ["a","b"] by helm',
    "spec.rules[0].to: 1 > 2 by helm",
  ]);
});

test("without managed fields, items are paired by name", () => {
  assert.deepEqual(changes([{ name: "a" }, { name: "b", n: 1n }], [{ name: "b", n: 2n }]), [
    "spec[name=b].n: 1 > 2 by undefined",
    'spec[name=a].name: "a" > undefined by undefined',
  ]);
  assert.deepEqual(changes({ a: [1], b: {} }, { a: [1], b: {}, c: {} }), ["spec.c: undefined > {} by undefined"]);
});
