import assert from "node:assert/strict";
import { Duplex } from "node:stream";
import { test } from "node:test";
import type { TLSSocket } from "node:tls";
import { methods } from "@quorate/client/cluster";
import { ManualTime, turns } from "@quorate/platform/testing";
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

test("a read that times out while the command is paused is sent again, but no write, and no read that had its time", async (t) => {
  const unary = t.mock.method(RpcClient.prototype, "unary");
  const connect = (): TLSSocket => new Duplex({ read() {}, write: (_chunk, _encoding, done) => done() }) as TLSSocket;
  const sentCount = async (call: (endpoint: Endpoint) => Promise<unknown>, pauseMs: number): Promise<number> => {
    unary.mock.resetCalls();
    const time = new ManualTime();
    const endpoint = new Endpoint(
      parseAddress("127.0.0.1:1", true),
      { tls: { connect }, user: undefined },
      2000,
      null,
      time,
    );
    const failed = assert.rejects(call(endpoint), { message: "no answer within 2 s" });
    await turns();
    time.nowMs += pauseMs;
    time.pass(0);
    for (let i = 0; i < 2; i++) {
      await turns();
      time.pass(2100);
    }
    await failed;
    endpoint.close();
    return unary.mock.callCount();
  };
  assert.equal(await sentCount((endpoint) => endpoint.call(methods.status, {}), 2100), 2);
  assert.equal(await sentCount((endpoint) => endpoint.call(methods.status, {}), 0), 1);
  assert.equal(await sentCount((endpoint) => endpoint.call(methods.memberAdd, {}), 2100), 1);
});
