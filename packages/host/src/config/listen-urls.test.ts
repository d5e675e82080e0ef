import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLog } from "@quorate/platform";
import { freePort } from "../../../local-cluster/src/free-ports.ts";
import { parseUrls } from "../../../membership/src/urls.ts";
import { Listener } from "../../../server/src/http/listener.ts";
import { reusePortProblem } from "./listen-urls.ts";

test("two listeners can share a port if both set SO_REUSEPORT", async (context) => {
  const problem = reusePortProblem(process.platform);
  if (problem !== null) return context.skip(problem);
  const urls = parseUrls(`http://127.0.0.1:${await freePort()}`);
  const listeners = [true, true, false].map((reusePort) => new Listener(urls, null, silentLog, { reusePort }));
  const [first, second, third] = listeners as [Listener, Listener, Listener];
  try {
    await first.listen();
    await second.listen();
    await assert.rejects(third.listen(), /address already in use/);
  } finally {
    for (const listener of listeners) listener.stop();
  }
});

test("the reason why ports cannot be shared names the platform", () => {
  assert.equal(reusePortProblem("darwin"), "darwin does not share ports among processes");
  assert.equal(reusePortProblem("linux"), null);
});
