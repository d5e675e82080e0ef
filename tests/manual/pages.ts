/**
 * Executes the documentation: every command, program and file shown in the README and under docs/ is run in page order,
 * and its output is checked. page.ts describes the format. Each part of the manual has a test file, so that the parts run in parallel.
 */
import assert from "node:assert/strict";
import { globSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { after, describe, type TestContext, test } from "node:test";
import { type Step, stepsOf } from "./page.ts";
import { take, withoutProgramsOf } from "./steps.ts";
import { Checkout, Terminal, withoutOwnMachines } from "./terminal.ts";

const ROOT = join(import.meta.dirname, "../..");
/**
 * Matches developer commands, which are skipped: the tests and checks would run this test recursively, and benchmarks
 * are slow.
 */
const FOR_DEVELOPERS =
  /^(\w+=\S+ )*(npm (test|ci|install$|run (check|format|bench|raft|test))|node (\S+ )*(--test|bench|packages)|biome|tsc)/;

/** A script that runs a client docs example verbatim. The client's exports and a `store` are provided as globals. */
const RUN_EXAMPLE = `
  import * as client from "@quorate/client";
  import * as recipes from "@quorate/client/recipes";
  const store = client.connect("http://localhost:2379", { namespace: process.argv[3] });
  Object.assign(globalThis, client, recipes, { store });
  console.log("running");
  await import(process.argv[2]);
  await store.close();
`;
/** A loop over changes that goes on until Ctrl-C. */
const LOOPS = /for await \((?![^)]*\.(?:list|deadLetters)\()(?!.*\bbreak;)/s;

async function tryExample({ language, text }: Step & { kind: "program" }, terminal: Terminal): Promise<void> {
  exampleCount++;
  const name = `example${exampleCount}.m${language}`;
  await terminal.save(name, text);
  const command = `node run.mjs ./${name}`;
  await (LOOPS.test(text) ? terminal.start(command, ["running"]) : terminal.run(command, []));
}
let exampleCount = 0;

/** Matches pages whose examples use the client, and assume a running member, the package and a `store` variable. */
const OF_THE_CLIENT = /^docs\/(reference\/client(-\w+)?\.md|guides\/distributed-locks\.md|reference\/recipes\/)/;

/** The pages that a new user reads first, and those for an emergency. CI runs them. */
const CHIEF = /^(README\.md|docs\/start\/|docs\/guides\/(backup-and-restore|disaster-recovery)\.md)/;

export type Part = "chief" | "guides" | "reference" | "client";

interface Page {
  readonly name: string;
  readonly steps: readonly Step[];
}

/** Returns the part's pages that have something to run. Every such page is in one part. */
export function pagesOf(part: Part): Page[] {
  return ["README.md", ...readdirSync(join(ROOT, "docs"), { recursive: true }).map((name) => `docs/${name}`)]
    .filter((name) => name.endsWith(".md") && partOf(name) === part)
    .map((name) => ({ name, steps: stepsOf(readFileSync(join(ROOT, name), "utf8")).filter(isForReaders) }))
    .filter(({ steps }) => steps.length > 0);
}

function partOf(name: string): Part {
  if (CHIEF.test(name)) return "chief";
  if (OF_THE_CLIENT.test(name)) return "client";
  return name.startsWith("docs/guides/") ? "guides" : "reference";
}

function isForReaders(step: Step): boolean {
  return step.kind !== "command" || !FOR_DEVELOPERS.test(step.text);
}

function addsUser(step: Step): boolean {
  return step.kind === "command" && /user add|access apply/.test(step.text);
}

/** Declares a test for each page of the part. */
export function testPages(part: Part): void {
  describe("the documentation", { skip: withoutOwnMachines() }, () => {
    const checkout = new Checkout();
    after(() => checkout.dispose());
    if (part === "client") {
      test("the client's pages have examples that run", (t) => tryClientPages(t, checkout));
      return;
    }
    for (const { name, steps } of pagesOf(part))
      test(`${name} works as documented`, { skip: withoutProgramsOf(steps) }, () => tryPage(steps, checkout));
  });
}

async function tryPage(steps: readonly Step[], checkout: Checkout): Promise<void> {
  const terminal = new Terminal(checkout);
  try {
    // Members hash passwords at a low priority, which on a busy machine takes longer than a command's timeout.
    if (steps.some(addsUser)) await terminal.run("export ETCD_BCRYPT_COST=4", []);
    for (const step of steps) await take(step, terminal);
  } finally {
    await terminal.dispose();
    checkout.clean();
  }
}

/** Returns the code of each `@example`, which the API reference and editors show. */
function docstringExamples(): string[] {
  const sources = globSync(join(ROOT, "packages/client/src/**/*.ts")).sort();
  const blocks = sources.flatMap((path) => [
    ...readFileSync(path, "utf8").matchAll(/@example\n +\* ```ts\n(.*?) +\* ```/gs),
  ]);
  assert.ok(blocks.length > 0);
  return blocks.map(([, code]) => code!.replace(/^ +\* ?/gm, ""));
}

async function tryClientPages(t: TestContext, checkout: Checkout): Promise<void> {
  const terminal = new Terminal(checkout);
  try {
    await terminal.start("npm start", ["ready to serve client requests"]);
    // The README's test packs and installs it.
    await terminal.run("mkdir -p ../project/node_modules/@quorate && cd ../project", []);
    await terminal.run("ln -s ../../../quorate/dist/client node_modules/@quorate/client", []);
    await terminal.save("run.mjs", RUN_EXAMPLE);
    await terminal.run("alias quorate=../quorate/dist/quorate.js", []);
    for (const { name, steps } of pagesOf("client")) {
      await t.test(name, { skip: withoutProgramsOf(steps) }, async () => {
        for (const step of steps) await (step.kind === "program" ? tryExample(step, terminal) : take(step, terminal));
        terminal.assertNoneFailed();
      });
    }
    await t.test("the docstrings' examples run, each in an empty namespace", async () => {
      for (const [i, text] of docstringExamples().entries()) {
        await terminal.save(`docstring${i}.mts`, text);
        await terminal.run(`node run.mjs ./docstring${i}.mts docstring${i}/`, []);
      }
    });
  } finally {
    await terminal.dispose();
    checkout.clean();
  }
}
