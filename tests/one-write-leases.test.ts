/** The lease of a write with a TTL ends when no key needs it, whichever way the key was written. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { connect } from "@quorate/client";
import { methods } from "@quorate/client/cluster";
import { MAIN, NODE, ServerProcess, until } from "./harness/processes.ts";

test("after many writes of few keys with a long TTL, each key has one lease, and a user's lease stays", async (t) => {
  const server = await ServerProcess.quorate();
  t.after(() => server.dispose());
  await using store = connect(server.endpoint);
  await using granted = await store.lease({ ttl: "1h" });
  await store.put("http", "", { lease: granted });

  for (let i = 0; i < 500; i++) {
    const url = `http://${server.endpoint.replace("http://", "")}/kv/http?ttl=30d`;
    const [response] = await Promise.all([
      fetch(url, { method: "PUT", body: String(i) }),
      store.put("client", String(i), { ttl: "30d" }),
    ]);
    assert.equal(response.status, 204);
  }
  for (const value of ["1", "2"]) {
    execFileSync(NODE, [MAIN, "put", "--endpoints", server.endpoint, "--ttl", "720h", "command", value]);
  }
  await store.put("deleted", "", { ttl: "30d" });
  await store.delete("deleted");

  const leases = async (): Promise<Set<bigint>> =>
    new Set((await store.core.cluster.call(methods.leaseLeases, {})).leases.map(({ ID }) => ID));
  await until("four leases are left", async () => (await leases()).size === 4);
  const entries = await store.getAll("");
  assert.deepEqual(
    entries.map(({ value }) => value),
    ["499", "2", "499"],
  );
  assert.deepEqual(await leases(), new Set([granted.id, ...entries.map(({ lease }) => lease)]));
});
