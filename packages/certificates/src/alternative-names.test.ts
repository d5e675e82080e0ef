import assert from "node:assert/strict";
import { test } from "node:test";
import { type AlternativeNames, addressBytes, addressText, isNamed } from "./alternative-names.ts";

const none: AlternativeNames = { hosts: [], addresses: [], mailboxes: [], uris: [], isUnderstood: true };
const matches = (name: string, hosts: readonly string[]): string[] =>
  hosts.filter((host) => isNamed({ ...none, hosts: [name] }, host));

// The results of Go's Certificate.VerifyHostname.
test("host names match a certificate as they do in Go", () => {
  const hosts = [
    ...["a.example.com", "a.example.com.", "A.EXAMPLE.com", "b.a.example.com", "example.com", "ab.example.com"],
    ...["a_b.example.com", "-a.example.com", "x.y.com", "127.0.0.1", "*.example.com", "", "*", ".example.com"],
  ];
  const same = ["a.example.com", "a.example.com.", "A.EXAMPLE.com"];
  assert.deepEqual(matches("a.example.com", hosts), same);
  assert.deepEqual(matches("A.Example.COM", hosts), same);
  assert.deepEqual(matches("a.example.com.", hosts), ["a.example.com."]);
  assert.deepEqual(matches("*.example.com", hosts), [...same, "ab.example.com", "a_b.example.com", "*.example.com"]);
  assert.deepEqual(matches("*.com", hosts), ["example.com"]);
  for (const name of ["*", "a*.example.com", "*a.example.com", "x.*.com", "*.*.com", "*.example.com.", ""]) {
    assert.deepEqual(
      matches(name, hosts),
      hosts.filter((host) => host === name && host !== ""),
      name,
    );
  }
  assert.deepEqual(matches("127.0.0.1", hosts), [], "an address is no name");
});

test("IP addresses match in any notation, and never match with a zone", () => {
  const isFor = (address: string, host: string): boolean =>
    isNamed({ ...none, addresses: [addressBytes(address)!] }, host);
  for (const host of ["::1", "[::1]", "0:0:0:0:0:0:0:1"]) assert.ok(isFor("::1", host), host);
  for (const host of ["127.0.0.1", "[127.0.0.1]", "::ffff:127.0.0.1"]) assert.ok(isFor("127.0.0.1", host), host);
  for (const host of ["::1%lo", "127.0.0.1", "localhost"]) assert.ok(!isFor("::1", host), host);
  assert.deepEqual(
    ["::1", "10.0.0.1", "fe80::a:0"].map((each) => addressText(addressBytes(each)!)),
    ["::1", "10.0.0.1", "fe80::a:0"],
  );
});
