import assert from "node:assert/strict";
import { test } from "node:test";
import { configOf } from "@quorate/host/config/config";
import { silentLog } from "@quorate/platform";
import { logReady } from "./startup-log.ts";

const SECURE = "serving client traffic securely";
const LOOPBACK = "serving local clients without TLS on the loopback interface";
const INSECURE = "serving client traffic insecurely; this is strongly discouraged!";

/** Returns the message that is logged for each client URL. */
function messagesWith(flags: Readonly<Record<string, string>>): string[] {
  const messages: string[] = [];
  const log = { ...silentLog, info: (message: string) => void messages.push(message) };
  logReady(configOf(new Map(Object.entries(flags)), false), log);
  assert.equal(messages.shift(), "ready to serve client requests");
  assert.equal(messages.shift(), "grpc service status changed");
  return messages;
}

test("with --address an open loopback port is not called insecure", () => {
  assert.deepEqual(messagesWith({ address: "10.0.0.1", "open-loopback-port": "true" }), [LOOPBACK, SECURE]);
  assert.deepEqual(messagesWith({ address: "127.0.0.2" }), [LOOPBACK, SECURE]);
});

test("with --address a plaintext port that other hosts can reach is called insecure", () => {
  assert.deepEqual(messagesWith({ address: "10.0.0.1", "listen-client-urls": "http://0.0.0.0:2379" }), [INSECURE]);
});

test("with etcd's flags a plaintext port gets etcd's message, even on loopback", () => {
  assert.deepEqual(messagesWith({}), [INSECURE]);
});
