/** Kubernetes' API server on three members whose leader is killed. Its watches require a leader, and it reopens them at once. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { withCluster } from "../harness/cluster.ts";
import { until } from "../harness/processes.ts";
import { without } from "../harness/programs.ts";
import { ControlPlane } from "./control-plane.ts";

const MAPS = "/api/v1/namespaces/default/configmaps";

/** How often the API server has filled a watch cache. Each refill terminates the watchers of that cache. */
async function cacheFills(plane: ControlPlane): Promise<number> {
  const metrics = await text(await plane.open("GET", "/metrics"));
  const counts = metrics.matchAll(/^apiserver_watch_cache_initializations_total\{.*\} (\d+)$/gm);
  return [...counts].reduce((sum, [, count]) => sum + Number(count), 0);
}

test(
  "the API server keeps its watch caches and watchers while leaders are killed",
  { skip: without("kube-apiserver") },
  (t) =>
    withCluster({ size: 3, flags: ["--election-timeout=1000"] }, async (cluster) => {
      const directory = mkdtempSync(join(tmpdir(), "quorate-kubernetes-"));
      const plane = new ControlPlane("127.0.0.1", directory);
      t.after(async () => {
        await plane.stop();
        rmSync(directory, { recursive: true, force: true });
      });
      await plane.startApiServer(cluster.members.map(({ clientUrl }) => clientUrl).join());
      await until("the API server is ready", async () => (await text(await plane.open("GET", "/readyz"))) === "ok");
      const fills = await cacheFills(plane);
      assert.ok(fills > 0);
      const added: string[] = [];
      createInterface({ input: await plane.open("GET", `${MAPS}?watch`) })
        .on("error", () => added.push("the watch has broken"))
        .on("close", () => added.push("the watch has ended"))
        .on("line", (line) =>
          added.push((JSON.parse(line) as { object: { metadata: { name: string } } }).object.metadata.name),
        );

      const names = ["first", "second", "third"];
      for (const [i, name] of names.entries()) {
        const leader = await cluster.leader();
        await leader.end("SIGKILL");
        await until(`${name} is created`, () =>
          plane
            .call("POST", MAPS, { metadata: { name } })
            .catch(({ message }: Error) => /already exists/.test(message)),
        );
        await until(`the watch has told of ${name}`, () => added.length > i);
        await leader.start();
        await cluster.untilHealthy();
      }
      assert.deepEqual(added, names);
      assert.deepEqual(plane.apiServerLog.match(/.*(etcdserver: no leader|Terminating all watchers).*/g), null);
      assert.equal(await cacheFills(plane), fills);
    }),
);
