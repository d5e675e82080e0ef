import assert from "node:assert/strict";
import { test } from "node:test";
import { prefixEnd } from "@quorate/api";
import { Prefixes } from "./key-prefixes.ts";

const bytes = (text: string): Buffer => Buffer.from(text, "latin1");

test("a key is counted under its first two path segments, unless the second is an ID", () => {
  const prefixes = new Prefixes();
  const table = {
    "/registry/pods/default/web-0": "/registry/pods/*",
    "/registry/events.k8s.io/default/e": "/registry/events.k8s.io/*",
    "/registry/health": "/registry/*",
    "app/greeting": "app/*",
    "app/config/db/host": "app/config/*",
    "app/config": "app/*",
    "api/v1/x": "api/v1/*",
    "users/7/name": "users/*",
    "jobs/job-17/state": "jobs/*",
    "k8s/x": "k8s/*",
    "user:17": "user:*",
    greeting: "greeting*",
    "1042": "1*",
    '\x1b[J\xff\n"/x': '\\x1b[J\\xff\\n\\"/*',
    ["x".repeat(1000)]: `${"x".repeat(64)}*`,
  };
  for (const [key, label] of Object.entries(table)) {
    assert.equal(prefixes.ofKey(bytes(`..${key}/`), 2, 2 + key.length, false).label, label, key);
  }
});

test("a range is counted under the common prefix of its keys, on every page", () => {
  const prefixes = new Prefixes();
  const labelOf = (key: string, rangeEnd: Uint8Array): string => prefixes.ofRange(bytes(key), rangeEnd).label;
  assert.equal(labelOf("app/", prefixEnd(bytes("app/"))), "app/*");
  assert.equal(labelOf("app/config/x\0", prefixEnd(bytes("app/"))), "app/*");
  assert.equal(labelOf("app", prefixEnd(bytes("app"))), "app*");
  assert.equal(labelOf("/registry/pods/default/", prefixEnd(bytes("/registry/pods/default/"))), "/registry/pods/*");
  assert.equal(labelOf("a", bytes("z")), "*");
  assert.equal(labelOf("\0", bytes("\0")), "*");
});
