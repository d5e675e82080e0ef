/**
 * Tests the package as users get it: installed in an empty directory outside this checkout, from the tarball and from a
 * git URL. It must provide the command, the module and self-contained type declarations.
 */
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { hash } from "node:crypto";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, it } from "node:test";
import { Etcd3 } from "etcd3";
import { copyCheckout, gitUrlOfCopy } from "./harness/checkout-copy.ts";
import { ServerProcess } from "./harness/processes.ts";
import { without } from "./harness/programs.ts";

const ROOT = join(import.meta.dirname, "..");
const SETTINGS = JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8"));
const INSTALL = ["install", "--prefer-offline", "--no-audit", "--no-fund", "--loglevel=error"] as const;

interface Packed {
  readonly filename: string;
  readonly size: number;
  readonly files: readonly { readonly path: string }[];
}

describe("the package", { timeout: 300_000 }, () => {
  const scratch = mkdtempSync(join(tmpdir(), "quorate-package-"));
  after(() => rmSync(scratch, { recursive: true, force: true, maxRetries: 5 }));

  /** Installs only this package into a new directory, and returns the directory. */
  function installed(name: string, source: string, flags: readonly string[] = []): string {
    const folder = join(scratch, name);
    mkdirSync(folder);
    writeFileSync(join(folder, "package.json"), '{ "type": "module" }');
    run("npm", [...INSTALL, ...flags, source], folder);
    return folder;
  }

  it("installs from a tarball, which has neither sources nor tests", async (t) => {
    const [packed] = JSON.parse(run("npm", ["pack", "--json", "--pack-destination", scratch], ROOT)) as [Packed];
    const strangers = packed.files
      .map(({ path }) => path)
      .filter(
        (path) =>
          !/^(dist\/.*\.(c?js|d\.c?ts)|dist\/(client\/)?THIRD-PARTY-NOTICES|dist\/(client\/)?sbom\.cdx\.json|dist\/workers-\w+\.json\.gz|dist\/client\/(LICENSE|README\.md|package\.json)|dist\/console\/(app|export-file|icon|index|kubernetes)\.(css|html|js|svg)\.gz|docs\/(?!internals\/)([a-z]+\/)*[\w-]+\.(md|svg)|(README|CHANGELOG|SECURITY)\.md|LICENSE|package\.json)$/.test(
            path,
          ),
      );
    assert.deepEqual(strangers, []);
    t.diagnostic(`the tarball has ${packed.size} bytes`);

    const folder = installed("from-tarball", join(scratch, packed.filename));
    await tryCommand(folder);
    tryModule(folder);
    await t.test("and runs members without any native code or script", async () => {
      const plain = installed("plain", join(scratch, packed.filename), ["--ignore-scripts"]);
      const paths = filesIn(join(plain, "node_modules"));
      assert.deepEqual(
        paths.filter((path) => path.endsWith(".node")),
        [],
      );
      const sizeBytes = paths.reduce((total, path) => total + statSync(path).size, 0);
      t.diagnostic(`the installation has ${sizeBytes} bytes`);
      await tryCommand(plain);
      tryEmbedding(plain);
    });
  });

  it("is built completely from a fresh clone, without touching a tracked file", () => {
    const clone = copyCheckout(join(scratch, "clone"));
    const tracked = filesIn(clone);
    const before = tracked.map(stateOf);
    const [packed] = JSON.parse(run("npm", ["pack", "--json"], clone)) as [Packed];
    assert.deepEqual(tracked.map(stateOf), before);

    const paths = packed.files.map(({ path }) => path);
    // TypeScript reads the first two where it resolves modules as for CommonJS, which knows no `exports`.
    const types = [SETTINGS.types, SETTINGS.typesVersions["*"].testing[0], SETTINGS.exports["./testing"].require.types];
    for (const path of types) assert.ok(paths.includes(path.replace("./", "")), path);
    for (const name of ["index.html.gz", "app.js.gz", "kubernetes.js.gz", "export-file.js.gz", "app.css.gz"]) {
      assert.ok(paths.includes(`dist/console/${name}`), `the console's ${name}`);
    }

    // An unwritable directory must produce a clear error.
    rmSync(join(clone, "dist"), { recursive: true });
    writeFileSync(join(clone, "dist"), "");
    const { status, stderr } = spawnSync(process.execPath, ["build/build.js"], { cwd: clone, encoding: "utf8" });
    assert.equal(status, 1);
    assert.match(stderr, /^cannot write what is compiled: .*\n$/);
  });

  it("installs from a git URL, which names a branch", { skip: without("git") }, async () => {
    const folder = installed("from-git", gitUrlOfCopy(join(scratch, "repository")));
    await tryCommand(folder);
    tryModule(folder);
  });

  it("is not installed globally from a git URL, but by the command that npm prints", { skip: without("git") }, () => {
    const prefix = mkdtempSync(join(scratch, "global-"));
    const options = { cwd: prefix, encoding: "utf8", env: { ...process.env, npm_config_prefix: prefix } } as const;
    const url = gitUrlOfCopy(join(scratch, "global-repository"));
    const { status, stderr } = spawnSync("npm", [...INSTALL, "--global", url], options);
    assert.notEqual(status, 0);
    const advised = spawnSync("sh", ["-c", /npm install -g .*/.exec(stderr)![0]], options);
    assert.equal(advised.status, 0, advised.stderr);
    assert.doesNotMatch(advised.stderr, /install scripts/);
    assert.match(run(join(prefix, "bin/quorate"), ["version"], prefix), /^quorate /);
    const uninstall = /`(npm uninstall .*?)`/.exec(readFileSync(join(ROOT, "docs/reference/deployment.md"), "utf8"))!;
    execFileSync("sh", ["-c", uninstall[1]!], { ...options, stdio: "pipe" });
    assert.deepEqual(readdirSync(join(prefix, "bin")), []);
  });
});

/** The workspace packages whose dependencies are bundled into the package, or used only to build it. */
const COMPILED: readonly string[] = ["cli", "client", "console", "sim"];
/** The workspace packages, the AWS SDK, age and @exodus/bytes are bundled too. */
const COMPILED_SCOPES = /^@(quorate|aws-sdk|smithy)\/|^(age-encryption|@exodus\/bytes)$/;
const LOCKED = JSON.parse(readFileSync(join(ROOT, "package-lock.json"), "utf8")).packages;

it("the package depends on the same versions as its workspace packages", () => {
  const names = readdirSync(join(ROOT, "packages")).filter((name) => !COMPILED.includes(name));
  const wanted = names.flatMap((name) => Object.entries(LOCKED[`packages/${name}`].dependencies ?? {}));
  assert.deepEqual(SETTINGS.dependencies, Object.fromEntries(wanted.filter(([name]) => !COMPILED_SCOPES.test(name))));
});

it("neither the package nor its dependencies have install scripts, over which pnpm fails and npm warns", () => {
  for (const name of ["preinstall", "install", "postinstall"]) assert.ok(!(name in SETTINGS.scripts), name);
  for (const name of Object.keys(SETTINGS.dependencies)) {
    const { hasInstallScript, dependencies } = LOCKED[`node_modules/${name}`];
    assert.deepEqual([hasInstallScript, dependencies], [undefined, undefined], name);
  }
});

it("every script that runs sources or a developer's tool installs them first, also on a fresh clone", () => {
  for (const [name, script] of Object.entries<string>(SETTINGS.scripts)) {
    if (!/^(node .*\.ts|biome|tsc)\b/.test(script)) continue;
    const install = `node build/install.js${/site$|^test:all$/.test(name) ? " --site" : ""}`;
    assert.ok([install, `${install} && node build/build.js`].includes(SETTINGS.scripts[`pre${name}`]), name);
  }
});

function filesIn(directory: string): string[] {
  const entries = readdirSync(directory, { recursive: true, withFileTypes: true });
  return entries.filter((entry) => entry.isFile()).map(({ parentPath, name }) => join(parentPath, name));
}

/** Describes a file's bytes and times. The ctime reveals an edit that was undone and whose mtime was reset. */
function stateOf(path: string): string {
  const { mtimeNs, ctimeNs } = statSync(path, { bigint: true });
  return `${path} ${hash("sha256", readFileSync(path))} ${mtimeNs} ${ctimeNs}`;
}

async function tryCommand(folder: string): Promise<void> {
  const server = await ServerProcess.quorate({ main: join(folder, "node_modules/.bin/quorate") });
  try {
    await putAndGet(server.endpoint);
  } finally {
    await server.dispose();
  }
}

/** Compiles a program against the type declarations, with all that they need, and runs it. */
function tryModule(folder: string): void {
  const source = `
    import { version } from "quorate";
    import "quorate/testing";
    import type { Store } from "quorate/client";
    import { StoreError } from "quorate/client";
    import "quorate/client/recipes";
    new StoreError("", { code: "UNKNOWN" }) satisfies Error;
    export const none: Store | null = null;
    const text: string = version;
    console.log(text);`;
  writeFileSync(join(folder, "program.ts"), source);
  run(process.execPath, [join(ROOT, "node_modules/typescript/bin/tsc"), ...TYPE_FLAGS, "program.ts"], folder);
  assert.equal(run(process.execPath, ["program.js"], folder), `${SETTINGS.version}\n`);
}

/** Tests an embedded member. */
function tryEmbedding(folder: string): void {
  const source = `
    import { startMember } from "quorate";
    const member = await startMember({ dataDir: "embedded" });
    await member.close();`;
  run(process.execPath, ["--input-type=module", "--eval", source], folder);
}

async function putAndGet(endpoint: string): Promise<void> {
  const client = new Etcd3({ hosts: endpoint });
  try {
    await client.put("greeting").value("hello");
    assert.equal(await client.get("greeting").string(), "hello");
  } finally {
    client.close();
  }
}

const TYPE_FLAGS = [
  ...["--strict", "--target", "es2024", "--module", "nodenext"],
  ...["--types", "node", "--typeRoots", join(ROOT, "node_modules/@types")],
];

/** Runs a program and returns its output. Throws with its error output on failure. */
function run(program: string, args: readonly string[], cwd: string): string {
  return execFileSync(program, args, { cwd, encoding: "utf8", stdio: ["ignore", "pipe", "pipe"] });
}
