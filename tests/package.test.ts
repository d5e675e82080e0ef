/**
 * The package as its users get it: installed into an empty folder outside this checkout, from the tarball and from a git
 * URL. There it has the command, the module, and type declarations that stand alone.
 */
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, it } from "node:test";
import { pathToFileURL } from "node:url";
import { Etcd3 } from "etcd3";
import { ServerProcess } from "./harness/processes.ts";
import { olderNodes, without, withoutOlderNodes } from "./harness/programs.ts";

const ROOT = join(import.meta.dirname, "..");
const SETTINGS = JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8"));
/**
 * More is a sign that something got in which its users do not need. The client and the AWS SDK have a tenth of it each. `quorate ctl`,
 * `serve` and `utl` share no large files, so that each starts quickly.
 */
const PACKED_BYTES_MOST = 2_400_000;
/** With its dependencies, apart from the optional one. */
const INSTALLED_BYTES_MOST = 8_300_000;
const INSTALL = ["install", "--prefer-offline", "--no-audit", "--no-fund", "--loglevel=error"] as const;

interface Packed {
  readonly filename: string;
  readonly size: number;
  readonly files: readonly { readonly path: string }[];
}

describe("the package", { timeout: 300_000 }, () => {
  const scratch = mkdtempSync(join(tmpdir(), "quorate-package-"));
  after(() => rmSync(scratch, { recursive: true, force: true, maxRetries: 5 }));

  /** A folder with nothing but this package; returns where it is. */
  function installed(name: string, source: string, flags: readonly string[] = []): string {
    const folder = join(scratch, name);
    mkdirSync(folder);
    writeFileSync(join(folder, "package.json"), '{ "type": "module" }');
    run("npm", [...INSTALL, ...flags, source], folder);
    return folder;
  }

  it("installs from a small tarball, which has neither sources nor tests", async (t) => {
    const [packed] = JSON.parse(run("npm", ["pack", "--json", "--pack-destination", scratch], ROOT)) as [Packed];
    const strangers = packed.files
      .map(({ path }) => path)
      .filter(
        (path) =>
          !/^(dist\/.*\.(c?js|d\.c?ts)|dist\/THIRD-PARTY-NOTICES|dist\/workers-\w+\.json\.gz|dist\/client\/(LICENSE|README\.md|package\.json)|dist\/console\/(app|icon|index)\.(css|html|js|svg)(\.gz)?|docs\/(?!internals\/)([a-z]+\/)*[\w-]+\.(md|svg)|(README|CHANGELOG)\.md|LICENSE|package\.json)$/.test(
            path,
          ),
      );
    assert.deepEqual(strangers, []);
    assert.ok(packed.size < PACKED_BYTES_MOST, `${packed.size} bytes`);

    const folder = installed("from-tarball", join(scratch, packed.filename));
    await tryCommand(folder);
    await t.test(
      "which shares data directories with older versions of Node",
      { skip: withoutOlderNodes() },
      async () => {
        for (const node of olderNodes()) await shareDirectory(node, join(folder, "node_modules/.bin/quorate"));
      },
    );
    tryModule(folder);
    await t.test("and runs members without any native code or script", async () => {
      const plain = installed("plain", join(scratch, packed.filename), ["--omit=optional", "--ignore-scripts"]);
      const files = readdirSync(join(plain, "node_modules"), { recursive: true, withFileTypes: true });
      assert.deepEqual(
        files.filter(({ name }) => name.endsWith(".node")),
        [],
      );
      const paths = files.filter((each) => each.isFile()).map(({ parentPath, name }) => join(parentPath, name));
      const sizeBytes = paths.reduce((total, path) => total + statSync(path).size, 0);
      assert.ok(sizeBytes < INSTALLED_BYTES_MOST, `${sizeBytes} bytes`);
      await tryCommand(plain);
      tryEmbedding(plain);
    });
  });

  it("is made whole by a clone where nothing is installed", () => {
    const clone = copy("clone");
    const [packed] = JSON.parse(run("npm", ["pack", "--json"], clone)) as [Packed];
    const paths = packed.files.map(({ path }) => path);
    // TypeScript reads the first two where it resolves modules as for CommonJS, which knows no `exports`.
    const types = [SETTINGS.types, SETTINGS.typesVersions["*"].testing[0], SETTINGS.exports["./testing"].require.types];
    for (const path of types) assert.ok(paths.includes(path.replace("./", "")), path);
    for (const name of ["index.html", "app.js", "app.js.gz", "app.css.gz"]) {
      assert.ok(paths.includes(`dist/console/${name}`), `the console's ${name}`);
    }

    // Where the user may not write, a sentence says so.
    rmSync(join(clone, "dist"), { recursive: true });
    writeFileSync(join(clone, "dist"), "");
    const { status, stderr } = spawnSync(process.execPath, ["build/build.js"], { cwd: clone, encoding: "utf8" });
    assert.equal(status, 1);
    assert.match(stderr, /^cannot write what is compiled: .*\n$/);
  });

  it("installs from a git URL, which names a branch", { skip: without("git") }, async () => {
    const folder = installed("from-git", `git+${pathToFileURL(repository())}#released`);
    await tryCommand(folder);
    tryModule(folder);
  });

  /** This checkout as it is, without what is installed, and asking for no tools but those that compile it. */
  function copy(name: string): string {
    const folder = join(scratch, name);
    const names = run("git", ["ls-files", "--cached", "--others", "--exclude-standard", "-z"], ROOT).split("\0");
    const needed =
      /^(packages\/[^/]+\/(src\/.*|[^/]+\.(js|json|md|sh))|build\/.*|[^/]+\.(json|md)|LICENSE|\.gitignore)$/;
    for (const name of names.filter((each) => needed.test(each))) {
      cpSync(join(ROOT, name), join(folder, name), { recursive: true, force: true });
    }
    dropTools(join(folder, "package.json"));
    for (const name of readdirSync(join(folder, "packages"))) dropTools(join(folder, "packages", name, "package.json"));
    return folder;
  }

  /** Such a copy in a repository of its own. */
  function repository(): string {
    const folder = copy("repository");
    run("git", ["init", "--quiet", "--initial-branch=released"], folder);
    run("git", ["add", "--all"], folder);
    run("git", ["-c", "user.name=test", "-c", "user.email=test@localhost", "commit", "--quiet", "-m", "all"], folder);
    return folder;
  }
});

/** What these need is compiled into the package, or used to compile it. */
const COMPILED: readonly string[] = ["cli", "client", "console", "sim"];
/** The rooms themselves and the AWS SDK are compiled into the package too. */
const COMPILED_SCOPES = /^@(quorate|aws-sdk|smithy)\//;

it("the package asks for the very versions that its rooms ask for", () => {
  const names = readdirSync(join(ROOT, "packages")).filter((name) => !COMPILED.includes(name));
  for (const kind of ["dependencies", "optionalDependencies"]) {
    const wanted = names.flatMap((name) =>
      Object.entries(JSON.parse(readFileSync(join(ROOT, "packages", name, "package.json"), "utf8"))[kind] ?? {}),
    );
    assert.deepEqual(SETTINGS[kind], Object.fromEntries(wanted.filter(([name]) => !COMPILED_SCOPES.test(name))), kind);
  }
});

it("npm has no scripts of the package to warn of", () => {
  for (const name of ["preinstall", "install", "postinstall", "prepare"]) assert.ok(!(name in SETTINGS.scripts), name);
});

it("every script that runs sources or a developer's tool installs them first, also on a fresh clone", () => {
  for (const [name, script] of Object.entries<string>(SETTINGS.scripts)) {
    if (!/^(node .*\.ts|biome|tsc)\b/.test(script)) continue;
    assert.match(SETTINGS.scripts[`pre${name}`], /^node build\/install\.js( && node build\/build\.js)?$/, name);
  }
});

function dropTools(path: string): void {
  const settings = JSON.parse(readFileSync(path, "utf8"));
  const { typescript } = settings.devDependencies ?? {};
  settings.devDependencies = typescript === undefined ? {} : { typescript };
  writeFileSync(path, JSON.stringify(settings));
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

/** A member in a program's process prefers koffi's lock, and has to do without. */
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

/** Returns what the program prints; throws with what it complains of. */
function run(program: string, args: readonly string[], cwd: string): string {
  return execFileSync(program, args, { cwd, encoding: "utf8", stdio: ["ignore", "pipe", "pipe"] });
}

/**
 * Shows that `node` and this version of Node keep each other out of a data directory, and that this one opens what `node` has
 * written before it was killed. `main` is the compiled command.
 */
async function shareDirectory(node: string, main: string): Promise<void> {
  const older = await ServerProcess.quorate({ main, node });
  const { directory, ports } = older;
  const client = new Etcd3({ hosts: older.endpoint });
  let newer: ServerProcess | null = null;
  try {
    await client.put("written by").value(node);
    await isRefused({ main, directory });
    await older.kill("SIGKILL");
    newer = await ServerProcess.quorate({ main, directory, ports });
    assert.equal(await client.get("written by").string(), node);
    await isRefused({ main, node, directory });
  } finally {
    client.close();
    await newer?.dispose();
    await older.dispose();
  }
}

async function isRefused(options: { main: string; node?: string; directory: string }): Promise<void> {
  const second = await ServerProcess.quorate({ ...options, waitUntilReady: false });
  assert.equal((await second.ended()).code, 1, second.log);
  assert.match(second.log, /cannot lock directory .*: it is in use by process \d+/);
}
