import assert from "node:assert/strict";
import { test } from "node:test";
import { addressesOf, backend, isAddress } from "./backend.ts";

test("the same servers yield the same configuration, regardless of order and duplicates", () => {
  const addresses = addressesOf([
    { address: "b:80" },
    { address: "[::1]:80" },
    { address: "a:80" },
    { address: "b:80" },
  ]);
  assert.equal(
    backend("web", addresses),
    "# Written by balancer.ts: changes get lost.\nbackend web\n  server ::1:80 [::1]:80\n  server a:80 a:80\n  server b:80 b:80\n",
  );
});

test("an invalid address does not reach the configuration", () => {
  const texts = [
    "a:80\n  server b b:80",
    "a:80 backup",
    "a:80\n",
    "a",
    "a:",
    "a:0",
    "a:65536",
    ":80",
    "a..b:80",
    "[a.b]:80",
    "unix@/a:80",
    "",
  ];
  assert.deepEqual(texts.filter(isAddress), []);
  assert.deepEqual(addressesOf([{ address: "a b:80" }, { address: "10.0.0.7:80" }]), ["10.0.0.7:80"]);
});
