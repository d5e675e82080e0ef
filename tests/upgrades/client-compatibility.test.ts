/**
 * Programs written for the last release compile and run with what `npm run build` makes today. They are taken from the repository's
 * history, so that nobody can adapt them to a change that would break a user's program.
 */
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { copyFileSync, globSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { after, describe, it } from "node:test";
import { ServerProcess } from "../harness/processes.ts";
import { without } from "../harness/programs.ts";
import { hasPrinted, stepsOf } from "../manual/page.ts";
import { take, withoutProgramsOf } from "../manual/steps.ts";
import { Checkout, Terminal, withoutOwnMachines } from "../manual/terminal.ts";
import { extract, LAST_RELEASE, withoutReleases } from "./release-builder.ts";

const ROOT = join(import.meta.dirname, "../..");

/** Type tests: a file of the client's own, and a program that a test has as a constant. */
const TXN_TYPES = "packages/client/src/txn/txn.test.ts";
const PACKAGE_TEST = "tests/package-client.test.ts";
const ETCD3_PROGRAMS = "tests/client/etcd3/programs";

/**
 * The released run-once may announce a signal before it has passed on the bank's line that precedes it. That order is
 * the example's own, whatever the store does.
 */
const RACING_LINES = /^(?<bank>bank .*)\n(?<narration> +Worker 1 (?:is paused|goes on) .*)$/gm;

describe("programs of the last release", { skip: withoutReleases(LAST_RELEASE) }, async () => {
  if (withoutReleases(LAST_RELEASE)) return;
  const checkout = new Checkout();
  after(() => checkout.dispose());
  const project = join(checkout.directory, "earlier");
  installBuild(project, join(checkout.directory, "dist"));
  const released = join(project, "released");
  addPrograms(released);
  for (const name of ["lock-loops.ts", "schema-writes.ts"])
    copyFileSync(join(import.meta.dirname, name), join(project, name));

  it("compile with today's declarations: the examples, the type tests, and loops over a lock's state", () => {
    const { compilerOptions } = JSON.parse(readFileSync(join(ROOT, "tsconfig.json"), "utf8"));
    const options = {
      declaration: false,
      isolatedDeclarations: false,
      paths: { etcd3: ["../dist/client/etcd3.d.ts"] },
    };
    const settings = { compilerOptions: { ...compilerOptions, ...options }, exclude: ["*/examples/**/*.test.ts"] };
    writeFileSync(join(project, "tsconfig.json"), JSON.stringify(settings));
    const compiler = join(ROOT, "node_modules/typescript/bin/tsc");
    const { status, stdout } = spawnSync(process.execPath, [compiler, "--listFiles"], {
      cwd: project,
      encoding: "utf8",
    });
    assert.equal(status, 0, stdout.replaceAll(/^\/.*\n/gm, ""));
    assert.match(stdout, /\/dist\/client\/index\.d\.cts$/m);
    assert.doesNotMatch(stdout, /\/packages\/(client|library)\/src\/index\.ts$/m);
  });

  it("stop their work when a lock, a lease or the store is closed", async () => {
    const server = await ServerProcess.quorate();
    try {
      const printed = execFileSync(process.execPath, ["lock-loops.ts", server.endpoint], { cwd: project });
      assert.equal(String(printed), "tried 18; the signal tells a close from a loss: true\n");
    } finally {
      await server.dispose();
    }
  });

  it("write through a schema that transforms values", async (t) => {
    const server = await ServerProcess.quorate();
    t.after(() => server.dispose());
    execFileSync(process.execPath, ["schema-writes.ts", server.endpoint], { cwd: project, stdio: "pipe" });
  });

  // The examples mostly wait, so they run concurrently, each in its own network namespace.
  describe("work as their READMEs describe", { skip: withoutOwnMachines(), concurrency: 3 }, () => {
    const examples = join(released, "examples");
    for (const name of globSync("*/show.ts", { cwd: examples }).map(dirname).sort()) {
      const page = readFileSync(join(examples, name, "README.md"), "utf8");
      const steps = stepsOf(page.replaceAll(RACING_LINES, "...$<bank>...").replaceAll("npx node ", "node "));
      const skip = (name === "load-balancer" && without("haproxy")) || withoutProgramsOf(steps);
      it(name, { skip }, async () => {
        const terminal = new Terminal(checkout);
        try {
          await terminal.run("cd earlier/released", []);
          for (const step of steps) await take(step, terminal);
          terminal.assertNoneFailed();
          if (name === "run-once") assertNarration(page, terminal);
        } finally {
          await terminal.dispose();
        }
      });
    }
  });
});

/** Asserts that run-once has printed the other line of each pair of {@link RACING_LINES} in its place too. */
function assertNarration(page: string, terminal: Terminal): void {
  const [demo] = stepsOf(page.replaceAll(RACING_LINES, "...$<narration>..."));
  assert.ok(demo?.kind === "command");

  const printed = terminal.printedBy(demo.text);
  assert.ok(hasPrinted(printed, demo.output), printed);
}

/** Sets up `project` so that the package names resolve to the compiled files in `dist` instead of the sources. */
function installBuild(project: string, dist: string): void {
  const scope = join(project, "node_modules/@quorate");
  mkdirSync(join(scope, "library"), { recursive: true });
  writeFileSync(join(project, "package.json"), '{ "type": "module" }');
  symlinkSync(join(dist, "client"), join(scope, "client"));
  writeFileSync(join(scope, "library/package.json"), '{ "type": "module", "exports": "./index.js" }');
  for (const name of ["index.js", "index.d.ts"]) symlinkSync(join(dist, name), join(scope, "library", name));
}

function addPrograms(folder: string): void {
  mkdirSync(folder);
  extract(LAST_RELEASE, ["examples", TXN_TYPES, PACKAGE_TEST, ETCD3_PROGRAMS], folder);
  const scripts = { example: "exec node examples/start.ts" };
  writeFileSync(join(folder, "package.json"), JSON.stringify({ type: "module", scripts }));
  // This example also starts kube-apiserver, using the repository's own scripts.
  rmSync(join(folder, "examples/kubernetes"), { recursive: true });
  const rewrite = (path: string, change: (text: string) => string): void =>
    writeFileSync(join(folder, path), change(readFileSync(join(folder, path), "utf8")));
  rewrite(TXN_TYPES, (text) => text.replaceAll(/from "\.[^"]*"/g, 'from "@quorate/client"'));
  // The changelog's upgrade step for the type that 1.3.0 had deprecated.
  rewrite("examples/dns/service-directory.ts", (text) => text.replaceAll(/\bEvent\b/g, "WatchEvent"));
  rewrite(PACKAGE_TEST, (text) => /^const TYPED_PROGRAM = `(.*?)^`;$/ms.exec(text)![1]!);
}
