import assert from "node:assert/strict";
import { test } from "node:test";
import { methods } from "@quorate/client/cluster";
import { ManualTime } from "@quorate/platform/testing";
import { RpcClient } from "@quorate/rpc";
import { CHOICE_MS } from "./address-choice.ts";
import { addressText, BadAddress, Endpoint, parseAddress } from "./endpoint-client.ts";

test("endpoints are parsed in the formats that etcdctl accepts", () => {
  const read = (text: string, isTls = false) => {
    const address = parseAddress(text, isTls);
    return `${address.isTls ? "tls " : ""}${addressText(address)}`;
  };
  assert.equal(read("127.0.0.1:22379"), "127.0.0.1:22379");
  assert.equal(read("localhost"), "localhost:2379");
  assert.equal(read("http://a.example:1/"), "a.example:1");
  assert.equal(read("https://a.example"), "tls a.example:2379");
  assert.equal(read("a.example:1", true), "tls a.example:1");
  assert.equal(read("http://a.example:1", true), "a.example:1");
  assert.equal(read("[::1]:2379"), "[::1]:2379");
  // `URL` drops a port that is the default of its scheme.
  assert.equal(read("http://a.example:80"), "a.example:80");
  assert.equal(read("https://a.example:443"), "tls a.example:443");
});

test("an invalid endpoint is rejected with a message that quotes it", () => {
  for (const text of ["", ":", "a b", "127.0.0.1:99999", "unix:///tmp/x", "ftp://a:1"]) {
    assert.throws(() => parseAddress(text, false), BadAddress, text);
  }
});

test("choosing among the addresses of a name does not use up a call's timeout", async (t) => {
  const time = new ManualTime();
  time.nowMs = 0;
  const unary = t.mock.method(RpcClient.prototype, "unary", () => {});
  const credentials = { tls: { connect: () => assert.fail() }, user: undefined };
  const deadlineOf = async (text: string): Promise<number | undefined> => {
    const endpoint = new Endpoint(parseAddress(text, false), credentials, 2000, null, time);
    void endpoint.call(methods.status, {});
    await new Promise(setImmediate);
    endpoint.close();
    return unary.mock.calls.at(-1)!.arguments[2]!.deadlineMs;
  };
  assert.deepEqual([await deadlineOf("a.test:1"), await deadlineOf("127.0.0.1:1")], [CHOICE_MS + 2000, 2000]);
});
