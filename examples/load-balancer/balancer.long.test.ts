import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "@quorate/client";
import { startMember } from "@quorate/library";

test("HAProxy is given the registered servers, and never an empty list", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "balancer-"));
  t.after(() => rmSync(folder, { recursive: true }));
  await using member = await startMember();
  await using store = connect(member.clientUrls);
  const register = (...addresses: string[]): Promise<unknown> =>
    store.putAll(Object.fromEntries(addresses.map((Addr) => [`web/${Addr}`, JSON.stringify({ Addr })])));

  // The fake HAProxy accepts every configuration, and each reload records the file.
  writeFileSync(join(folder, "haproxy"), "#!/bin/sh\n", { mode: 0o755 });
  const [list, loads] = [join(folder, "web.cfg"), join(folder, "loads")];
  const balancer = spawn(
    process.execPath,
    [join(import.meta.dirname, "balancer.ts"), "haproxy.cfg", list, `grep server ${list} >>${loads}; echo >>${loads}`],
    {
      stdio: ["ignore", "pipe", "inherit"],
      env: { ...process.env, PATH: `${folder}:${process.env.PATH}`, ETCDCTL_ENDPOINTS: member.clientUrls.join() },
    },
  );
  t.after(() => balancer.kill());

  // Listen before the balancer can print.
  let isTold = once(balancer.stdout, "data");
  await register("a:80", "b:80", "c:80");
  await isTold;
  await store.deleteAll("web/");
  await sleep(500);
  isTold = once(balancer.stdout, "data");
  await register("d:80");
  await isTold;
  assert.equal(
    readFileSync(loads, "utf8"),
    "  server a:80 a:80\n  server b:80 b:80\n  server c:80 c:80\n\n  server d:80 d:80\n\n",
  );
});
