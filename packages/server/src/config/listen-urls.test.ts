import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLog } from "@quorate/platform";
import { freePort } from "../../../local-cluster/src/free-ports.ts";
import { parseUrls } from "../../../membership/src/urls.ts";
import { Listener } from "../http/listener.ts";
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

test("on an old Node, the reason why ports cannot be shared names the required version", () => {
  assert.equal(reusePortProblem("linux", "20.20.2"), "Node 20.20.2 cannot share ports; use 22.12 or newer");
  assert.deepEqual(
    ["22.11.0", "22.12.0", "24.0.0"].map((version) => reusePortProblem("linux", version) === null),
    [false, true, true],
  );
});
