/**
 * Programs written for npm's etcd3 do the same when their import is all that changes. Each of those in programs/ runs once with that
 * package and once with ours, and both have to print the same. The compiler has to accept them with ours as well.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { readdirSync } from "node:fs";
import { registerHooks } from "node:module";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { Etcd3 as MovedEtcd3, EtcdLockFailedError as MovedLockFailedError } from "@quorate/etcd3-api";
import { Etcd3, EtcdLockFailedError } from "etcd3";
import { WAIT_TIMEOUT_MS } from "../../harness/processes.ts";
import { endpointsOf, onBothStores } from "../test-clusters.ts";

interface Program {
  run(hosts: string[], print: (...words: unknown[]) => void): Promise<void>;
}

const run = promisify(execFile);
const PROGRAMS = join(import.meta.dirname, "programs");
const MOVED = "?moved";

registerHooks({
  resolve(specifier, context, next) {
    const isMoved = specifier === "etcd3" && context.parentURL?.endsWith(MOVED) === true;
    return next(isMoved ? "@quorate/etcd3-api" : specifier, context);
  },
});

onBothStores({ size: 1 }, (clusters, name) => {
  for (const file of readdirSync(PROGRAMS)) {
    test(`${file} prints the same with either package`, () =>
      clusters.with(async (cluster) => {
        const hosts = endpointsOf(cluster);
        const before = await printed(`./programs/${file}`, hosts);
        assert.notEqual(before.length, 0);
        assert.deepEqual(await printed(`./programs/${file}${MOVED}`, hosts), before);
      }));
  }

  test("programs using our etcd3 API and npm's etcd3 respect each other's locks and leaders", () =>
    clusters.with(async (cluster) => {
      const hosts = endpointsOf(cluster);
      const old = new Etcd3({ hosts });
      const moved = new MovedEtcd3({ hosts });
      for (const [holder, other, refusal] of [
        [old, moved, MovedLockFailedError],
        [moved, old, EtcdLockFailedError],
      ] as const) {
        const lock = await holder.lock("shared").acquire();
        await assert.rejects(() => other.lock("shared").acquire(), refusal);
        await lock.release();
        const first = await holder.election("shared").campaign("first").wait();
        const second = other.election("shared").campaign("second");
        const elected = once(second, "elected");
        assert.equal(await other.election("shared").leader(), "first");
        await first.resign();
        await elected;
        assert.equal(await holder.election("shared").leader(), "second");
        await second.resign();
      }
      old.close();
      moved.close();
    }));

  if (name !== "Quorate") return;
  test("a program exits when it has no work left, even without closing its client", () =>
    clusters.with(async (cluster) => {
      const program = `
        import { Etcd3 } from "@quorate/etcd3-api";
        const client = new Etcd3({ hosts: "${endpointsOf(cluster)[0]}" });
        await client.put("a").value("1");
        console.log(await client.get("a").string());`;
      const args = ["--input-type=module", "--eval", program];
      const { stdout } = await run(process.execPath, args, { cwd: import.meta.dirname, timeout: WAIT_TIMEOUT_MS });
      assert.equal(stdout, "1\n");
    }));
});

test("the programs compile with either package", async () => {
  const compiler = join(import.meta.dirname, "../../../node_modules/typescript/bin/tsc");
  await run(process.execPath, [compiler, "-p", import.meta.dirname]).catch(({ stdout }) => {
    assert.fail(stdout);
  });
});

async function printed(program: string, hosts: string[]): Promise<unknown[][]> {
  const lines: unknown[][] = [];
  const { run: start } = (await import(program)) as Program;
  await start(hosts, (...words) => lines.push(words));
  return lines;
}
