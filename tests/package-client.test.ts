/**
 * Tests the client package as users get it: installed alone in an empty directory outside this checkout. It must run with
 * `import` and `require()`, and its types must compile under every TypeScript setting.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, it } from "node:test";
import { buildSync } from "esbuild";
import { ServerProcess } from "./harness/processes.ts";

const ROOT = join(import.meta.dirname, "..");
const INSTALL = ["install", "--prefer-offline", "--no-audit", "--no-fund", "--loglevel=error"] as const;
/** The oldest TypeScript for which the types are made, and the one that this repository uses. */
const OLDEST_TYPESCRIPT = "5.0.4";

describe("the client's package", { timeout: 300_000 }, () => {
  const project = mkdtempSync(join(tmpdir(), "quorate-client-package-"));
  after(() => rmSync(project, { recursive: true, force: true, maxRetries: 5 }));

  it("installs alone, from a tarball without sources", (t) => {
    run("npm", ["run", "--silent", "build"], ROOT);
    const packed = run("npm", ["pack", "--json", "--pack-destination", project, "./dist/client"], ROOT);
    const [{ filename, size, files }] = JSON.parse(packed);
    const strangers = files
      .map(({ path }: { path: string }) => path)
      .filter(
        (path: string) =>
          !/^(.*\.d\.c?ts|[\w-]+\.c?js|README\.md|LICENSE|THIRD-PARTY-NOTICES|sbom\.cdx\.json|package\.json)$/.test(
            path,
          ),
      );
    assert.deepEqual(strangers, []);
    t.diagnostic(`the tarball has ${size} bytes`);

    writeFileSync(join(project, "package.json"), "{}");
    run("npm", [...INSTALL, join(project, filename)], project);
    const installed = readdirSync(join(project, "node_modules")).filter((name) => !name.startsWith("."));
    assert.deepEqual(installed, ["@quorate"]);
  });

  it("gives the same classes to import and require()", async () => {
    writeFileSync(join(project, "program.mjs"), PROGRAM);
    const server = await ServerProcess.quorate();
    try {
      assert.equal(run(process.execPath, ["program.mjs", server.endpoint], project), "hello\n");
    } finally {
      await server.dispose();
    }
  });

  it("can become part of a program that is bundled into one ES module", () => {
    const entries = ["@quorate/client", "@quorate/client/recipes", "@quorate/client/etcd3"];
    const contents = entries
      .map((entry, i) => `import * as entry${i} from "${entry}"; console.log(entry${i});`)
      .join("\n");
    const [bundled] = buildSync({
      stdin: { contents, resolveDir: project },
      write: false,
      bundle: true,
      platform: "node",
      format: "esm",
    }).outputFiles;
    const alone = mkdtempSync(join(project, "alone-"));
    writeFileSync(join(alone, "program.mjs"), bundled!.contents);
    assert.match(run(process.execPath, ["program.mjs"], alone), /connect: .*lock: .*Etcd3: /s);
  });

  it("has errors that keep their names and classes across two minified copies, one of them in another realm", async () => {
    const contents = ["", "/recipes", "/etcd3"].map(
      (entry, i) => `exports[${i}] = require("@quorate/client${entry}");`,
    );
    const stdin = { contents: contents.join("\n"), resolveDir: project };
    buildSync({ stdin, outfile: join(project, "copy.cjs"), bundle: true, minify: true, platform: "node" });
    writeFileSync(join(project, "copies.mjs"), COPIES);
    const server = await ServerProcess.quorate();
    try {
      assert.equal(run(process.execPath, ["copies.mjs", server.endpoint], project), "done\n");
    } finally {
      await server.dispose();
    }
  });

  it("has types that compile under every TypeScript setting", () => {
    const oldest = join(project, "oldest");
    mkdirSync(oldest);
    run("npm", [...INSTALL, "--prefix", oldest, `typescript@${OLDEST_TYPESCRIPT}`], oldest);
    for (const ending of ["mts", "cts"]) writeFileSync(join(project, `program.${ending}`), TYPED_PROGRAM);
    const [, example] = /^```js\n(.*?)^```$/ms.exec(readFileSync(join(ROOT, "README.md"), "utf8"))!;
    writeFileSync(join(project, "readme.mts"), example!);
    for (const [typescript, settings] of [
      [oldest, "--module node16 --lib es2022,dom"],
      [oldest, "--module commonjs --moduleResolution node10 --lib es2022,dom"],
      [ROOT, "--module nodenext --lib es2022,dom"],
      [ROOT, "--module nodenext --lib es2022,esnext.disposable,dom"],
      [ROOT, "--module esnext --moduleResolution bundler --lib es2022,dom"],
    ] as const) {
      const compiler = join(typescript, "node_modules/typescript/bin/tsc");
      const strict = [
        "--noEmit",
        "--strict",
        "--exactOptionalPropertyTypes",
        "--skipLibCheck",
        "false",
        "--skipDefaultLibCheck",
      ];
      const files = settings.includes("commonjs") ? ["program.cts"] : ["program.mts", "program.cts", "readme.mts"];
      run(process.execPath, [compiler, ...strict, "--target", "es2022", ...settings.split(" "), ...files], project);
    }

    // All entries together need the types of Node, as npm's etcd3 does.
    const { exports } = JSON.parse(readFileSync(join(project, "node_modules/@quorate/client/package.json"), "utf8"));
    const entries = Object.keys(exports).filter((entry) => entry !== "./package.json");
    const imports = entries.map((entry, i) => `export * as entry${i} from "${entry.replace(".", "@quorate/client")}";`);
    writeFileSync(join(project, "all.mts"), imports.join("\n"));
    const types = ["--types", "node", "--typeRoots", join(ROOT, "node_modules/@types")];
    const flags = [
      "--noEmit",
      "--strict",
      "--skipLibCheck",
      "false",
      "--module",
      "nodenext",
      "--lib",
      "es2024",
      ...types,
    ];
    run(process.execPath, [join(ROOT, "node_modules/typescript/bin/tsc"), ...flags, "all.mts"], project);
  });
});

const PROGRAM = `
  import assert from "node:assert/strict";
  import { createRequire } from "node:module";
  import * as client from "@quorate/client";
  import * as recipes from "@quorate/client/recipes";

  const require = createRequire(import.meta.url);
  const required = require("@quorate/client");
  assert.deepEqual(Object.keys(required).sort(), Object.keys(client).sort());
  for (const [name, value] of Object.entries(client)) {
    assert.equal(required[name], value);
    if (name.endsWith("Error")) assert.equal(value.name, name);
  }
  for (const entry of Object.keys(require("@quorate/client/package.json").exports)) {
    if (entry === "./package.json") continue;
    const name = entry.replace(".", "@quorate/client");
    for (const [key, value] of Object.entries(await import(name))) assert.equal(require(name)[key], value, name);
  }

  const store = client.connect(process.argv[2]);
  await store.put("greeting", "hello");
  const held = recipes.barrier(store, "barrier");
  await held.hold();
  await assert.rejects(held.hold(), required.ConflictError);
  await held.release();
  console.log((await store.get("greeting")).value);
  await store.close();
`;

/** The other realm is like Jest's jsdom environment: it has its own Object, Error and Uint8Array, and no TextDecoder. */
const COPIES = `
  import assert from "node:assert/strict";
  import { readFileSync } from "node:fs";
  import { runInNewContext } from "node:vm";
  import here from "./copy.cjs";

  const there = {};
  const globals = { exports: there, process, Buffer, URL, AbortController, AbortSignal, queueMicrotask };
  runInNewContext(readFileSync("copy.cjs", "utf8"), globals);

  for (const entry of [0, 1, 2]) {
    const names = Object.keys(here[entry]).filter((name) => here[entry][name].prototype instanceof Error);
    assert.equal(names.length > 10, entry !== 1);
    for (const name of names) {
      const [own, other] = [here, there].map((copy) => new copy[entry][name]("text", { code: "UNKNOWN" }));
      assert.deepEqual([other.name, other.constructor.name, other.stack.split(":")[0]], [name, name, name]);
      for (const each of names) {
        const isSubclass = here[entry][each].prototype.isPrototypeOf(own);
        assert.equal(other instanceof here[entry][each], isSubclass, name + " instanceof " + each);
      }
    }
  }
  const { ConflictError, StoreError } = here[0];
  class Mine extends ConflictError {}
  const mine = new Mine("text", { code: "ABORTED" });
  assert.deepEqual([mine.name, mine instanceof Mine, mine instanceof there[0].ConflictError], ["Mine", true, true]);
  assert.ok(!(new ConflictError("text", { code: "ABORTED" }) instanceof Mine));
  for (const value of [null, undefined, "text", new Error(), { name: "StoreError" }]) assert.ok(!(value instanceof StoreError));
  assert.ok(here[2].isRecoverableError(new there[2].GRPCUnavailableError()));

  for (const [own, other] of [[here, there], [there, here]]) {
    const store = own[0].connect(new URL("http://" + process.argv[2]), { namespace: own === here ? "here/" : "there/" });
    const { bytes, compare, get, put } = other[0];
    for (const given of [Uint8Array.of(97), Buffer.from("a"), runInNewContext("Uint8Array.of(97)")]) {
      await store.put(given, given, { codec: bytes });
      const steps = [put(given, "b"), get(store.key("a"))];
      const { results } = await store.txn().if(compare(given, "value", "=", given)).then(...steps).commit();
      assert.equal(results[1].value, "b");
    }
    await assert.rejects(store.key("a").create("again"), (error) => error instanceof other[0].ConflictError);
    await (await other[1].lock(store, "lock")).close();
    await store.close();
  }
  console.log("done");
`;

const TYPED_PROGRAM = `
  import { connect, get, json, put, type Store, StoreError } from "@quorate/client";
  import { barrier, type Barrier } from "@quorate/client/recipes";

  interface Config {
    replicas: number;
  }
  const store: Store = connect("http://localhost:2379", { namespace: "app/" });
  export const migration: Barrier = barrier(store, "migration");

  export async function scale(): Promise<number | undefined> {
    const config = store.key("config", json<Config>());
    const { value, revision } = await config.get();
    const next = { replicas: (value?.replicas ?? 0) + 1 };
    const outcome = await store.txn().if(config.unchangedSince(revision)).then(put(config, next), get("a")).else(get(config)).commit();
    if (!outcome.succeeded) return outcome.results[0].value?.replicas;
    const text: string | undefined = outcome.results[1].value;
    // @ts-expect-error a number is no Config
    await config.put(text.length);
    for await (const event of store.watch("services/", { from: outcome.revision })) {
      const changed: string | undefined = event.value;
      console.log(event.key, changed, event.type === "put" && event.value.length);
    }
    return undefined;
  }
  scale().catch((error: unknown) => console.log(error instanceof StoreError ? error.code : error));
`;

/** Runs a program and returns its output. Throws with its error output on failure. */
function run(program: string, args: readonly string[], cwd: string): string {
  try {
    return execFileSync(program, args, { cwd, encoding: "utf8", stdio: ["ignore", "pipe", "pipe"] });
  } catch (error) {
    const { stdout, stderr } = error as { stdout: string; stderr: string };
    throw new Error(`${program} ${args.join(" ")}\n${stdout}${stderr}`);
  }
}
