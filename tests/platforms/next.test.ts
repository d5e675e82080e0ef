/** An embedded member in a Next.js application with `output: "standalone"`, which is deployed without its `node_modules`. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { freePort } from "@quorate/local-cluster/free-ports";
import { RunningCommand } from "../harness/processes.ts";
import { artifact, VERSION } from "./harness.ts";

const PACKAGES = ["next@16.5.3", "react@19", "react-dom@19"];
/** Uses the storage's thread, the passwords' thread and the console's files. */
const ROUTE = `
  import { startMember } from "quorate";
  import { connect } from "quorate/client";
  export const dynamic = "force-dynamic";
  export async function GET() {
    const member = await startMember({ dataDir: "data", authToken: process.env.AUTH_TOKEN });
    const post = (path, body) => fetch(member.localUrl + "/v3/auth/" + path, { method: "POST", body: JSON.stringify(body) });
    await post("user/add", { name: "root", password: "secret" });
    await post("user/grant", { user: "root", role: "root" });
    const enabled = await post("enable", {});
    const store = connect(member.localUrl, { user: "root", password: "secret" });
    await store.put("greeting", "hello");
    const seen = [enabled.status, (await store.get("greeting")).value, (await fetch(member.localUrl + "/ui/")).status];
    await store.close();
    await member.close();
    return Response.json(seen);
  }`;

describe("a standalone build of Next.js runs a member", () => {
  const scratch = mkdtempSync(join(tmpdir(), "quorate-next-"));
  const project = join(scratch, "project");
  const env = { ...process.env, NEXT_TELEMETRY_DISABLED: "1" };
  after(() => rmSync(scratch, { recursive: true, force: true }));
  before(() => {
    mkdirSync(join(project, "app/member"), { recursive: true });
    writeFileSync(join(project, "package.json"), "{}");
    writeFileSync(join(project, "app/member/route.js"), ROUTE);
    writeFileSync(join(scratch, "jwt.key"), "a secret of at least thirty-two bytes");
    const tarball = join(artifact("npm"), `quorate-${VERSION}.tgz`);
    execFileSync("npm", ["install", "--prefer-offline", "--no-audit", ...PACKAGES, tarball], { cwd: project });
  });

  for (const bundler of ["turbopack", "webpack"]) {
    for (const isExternal of [true, false]) {
      it(`with ${bundler}, ${isExternal ? "with" : "without"} serverExternalPackages`, async () => {
        const config = { output: "standalone", serverExternalPackages: isExternal ? ["quorate"] : [] };
        writeFileSync(join(project, "next.config.mjs"), `export default ${JSON.stringify(config)};`);
        rmSync(join(project, ".next"), { recursive: true, force: true });
        execFileSync("node_modules/.bin/next", ["build", `--${bundler}`], { cwd: project, env });
        const [deployed, temporary] = [mkdtempSync(join(scratch, "deployed-")), mkdtempSync(join(scratch, "tmp-"))];
        renameSync(join(project, ".next/standalone"), deployed);
        renameSync(project, `${project}-elsewhere`);
        try {
          const PORT = String(await freePort());
          const AUTH_TOKEN = isExternal ? `jwt,sign-method=HS256,priv-key=${scratch}/jwt.key` : "simple";
          using server = new RunningCommand(process.execPath, [join(deployed, "server.js")], {
            env: { ...env, HOSTNAME: "127.0.0.1", PORT, AUTH_TOKEN, TMPDIR: temporary },
          });
          await server.until("it listens", () => server.output.includes("Ready"));
          const response = await fetch(`http://127.0.0.1:${PORT}/member`);
          assert.equal(await response.text(), '[200,"hello",200]', server.output);
          assert.deepEqual(readdirSync(temporary), []);
        } finally {
          renameSync(`${project}-elsewhere`, project);
        }
      });
    }
  }
});
