/**
 * Installs both npm packages with each package manager, in each way that docs/reference/package-managers.md lists, and
 * uses them. The commands are read from that page. Every manager has an empty home directory, and reaches only
 * registry.ts.
 */
import assert from "node:assert/strict";
import { execFile, execFileSync } from "node:child_process";
import {
  existsSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { basename, delimiter, join } from "node:path";
import { after, afterEach, before, describe, it } from "node:test";
import { promisify } from "node:util";
import { packNpmPackages } from "../../packaging/npm-packages.ts";
import { PUBLICATION } from "../../packaging/publication.ts";
import { gitUrlOfCopy } from "../harness/checkout-copy.ts";
import { CACHE, ROOT, serveDirectory, VERSION, withoutTools } from "./harness.ts";
import { Registry, TEST_SCOPE } from "./registry.ts";

interface Manager {
  /** Its row in the page's tables. */
  readonly name: string;
  /** The name under which `npm run programs` installs it. */
  readonly program: string;
  /** How a project runs its dependency's command, and a program of its own. */
  readonly quorate: string;
  readonly node: string;
}

const LINKED = { quorate: "node_modules/.bin/quorate", node: "node" } as const;
const NPM: Manager = { name: "npm", program: "npm", ...LINKED };
const MANAGERS: readonly Manager[] = [
  NPM,
  { name: "pnpm", program: "pnpm", ...LINKED },
  { name: "Yarn 1", program: "yarn-1", ...LINKED },
  { name: "Yarn 4", program: "yarn-4", quorate: "yarn run quorate", node: "yarn node" },
  { name: "Bun", program: "bun", ...LINKED },
];
const PUBLISHED = { npmName: `${TEST_SCOPE}/store`, npmClientName: `${TEST_SCOPE}/store-client` } as const;
const PAGE = readFileSync(join(ROOT, "docs/reference/package-managers.md"), "utf8");

/** Uses every export. A member in a thread locks its directory by a system call, and a test cluster starts the command. */
const PROGRAM = `
  import assert from "node:assert/strict";
  import { readFileSync, statSync } from "node:fs";
  import { createRequire } from "node:module";
  const [client, server] = process.argv.slice(2);
  for (const name of [client + "/recipes", client + "/etcd3", server + "/testing"]) createRequire(import.meta.url)(name);
  const { startMember } = await import(server);
  const { TestCluster } = await import(server + "/testing");
  const { connect } = await import(client);
  const member = await startMember({ dataDir: "data" });
  assert.match(readFileSync("/proc/locks", "utf8"), new RegExp("OFDLCK .*:" + statSync("data/member/lock").ino + " "));
  const cluster = await TestCluster.start({ members: 1 });
  for (const endpoints of [member.clientUrls, cluster.endpoints]) {
    const store = connect(endpoints);
    await store.put("greeting", "hello");
    console.log((await store.get("greeting")).value);
    await store.close();
  }
  await Promise.all([member.close(), cluster.close()]);`;

const scratch = realpathSync(mkdtempSync(join(tmpdir(), "quorate-managers-")));
const registry = await Registry.start();
const QUORATE = join(scratch, `quorate-${VERSION}.tgz`);
const CLIENT = join(scratch, `quorate-client-${VERSION}.tgz`);
/** Serves the git repository, because Yarn 4 takes no git+file URL. */
const web = await serveDirectory(scratch);
const REPOSITORY = `git+${web.url}/quorate.git`;
/** What the page's placeholders stand for. */
const PLACEHOLDERS = {
  REPOSITORY,
  URL: `${REPOSITORY}#released`,
  NAME: PUBLISHED.npmName,
  CLIENT_NAME: PUBLISHED.npmClientName,
} as const;

before(() => {
  execFileSync(process.execPath, [join(ROOT, "build/build.js")]);
  packNpmPackages(scratch, { ...PUBLICATION, npmName: null, npmClientName: null });
  packNpmPackages(scratch, { ...PUBLICATION, ...PUBLISHED });
  for (const path of globSync(join(scratch, `${TEST_SCOPE.slice(1)}-*.tgz`))) registry.add(path);
  gitUrlOfCopy(join(scratch, "sources"));
  execFileSync("sh", ["-c", "git clone -q --bare sources quorate.git && git -C quorate.git update-server-info"], {
    cwd: scratch,
  });
});
after(() => {
  registry.close();
  web.close();
  rmSync(scratch, { recursive: true, force: true, maxRetries: 5 });
});

/** Returns the command in a column of the manager's row, or null if there is none. */
function documented({ name }: Manager, column: string): string | null {
  const rows = PAGE.split("\n").map((line) => line.split(" | ").map((cell) => cell.replace(/^\| | \|$/g, "")));
  const header = rows.findIndex((cells) => cells.includes(column));
  const table = rows.slice(
    header,
    rows.findIndex((cells, at) => at > header && cells[0] === ""),
  );
  const cell = table.find(([first]) => first === name)?.[table[0]!.indexOf(column)] ?? "";
  return /^`([^`]+)`$/.exec(cell)?.[1] ?? null;
}

/** A new project of a user who has this package manager. */
class Project {
  readonly directory: string = mkdtempSync(join(scratch, "project-"));
  readonly #manager: Manager;
  readonly #environment: NodeJS.ProcessEnv;

  constructor(manager: Manager) {
    this.#manager = manager;
    const home = join(scratch, manager.program);
    if (!existsSync(home)) {
      mkdirSync(join(home, "bin"), { recursive: true });
      const pinned = join(CACHE, "bin", manager.program);
      if (existsSync(pinned)) symlinkSync(pinned, join(home, "bin", manager.program.replace(/-\d$/, "")));
      writeFileSync(join(home, ".yarnrc"), `registry "${registry.url}"\n`);
    }
    const global = `${this.directory}-global`;
    this.#environment = {
      ...registry.environment,
      HOME: home,
      PATH: [join(global, "bin"), join(home, "bin"), join(process.execPath, ".."), process.env.PATH].join(delimiter),
      ...{ npm_config_prefix: global, PREFIX: global, PNPM_HOME: global, BUN_INSTALL: global },
      // For root, Yarn 1 ignores HOME. It would fail on the tarball of an earlier run, which its global packages name.
      ...(manager.name === "Yarn 1" && {
        YARN_GLOBAL_FOLDER: join(global, "yarn"),
        YARN_CACHE_FOLDER: join(home, "cache"),
      }),
      YARN_APPROVED_GIT_REPOSITORIES: manager.name === "Yarn 4" ? `${web.url}/*` : undefined,
    };
    writeFileSync(join(this.directory, "package.json"), "{}");
    // Otherwise Yarn 4 takes any directory above that has a package.json for the project.
    if (manager.name === "Yarn 4") writeFileSync(join(this.directory, "yarn.lock"), "");
  }

  /** Runs a shell command, with the page's placeholders filled in, and resolves with its output. Rejects if it fails. */
  async run(command: string, file = ""): Promise<string> {
    const values: Readonly<Record<string, string>> = { ...PLACEHOLDERS, FILE: file };
    const filled = command.replace(/\b[A-Z_]{3,}\b/g, (word) => values[word] ?? word);
    const options = { cwd: this.directory, env: this.#environment, timeout: 900_000 };
    const { stdout } = await promisify(execFile)("sh", ["-c", `exec 2>&1; ${filled}`], options).catch((error) => {
      throw new Error(`${filled}\n${error.stdout}`);
    });
    return stdout;
  }

  async tryCommand(quorate: string = this.#manager.quorate): Promise<void> {
    assert.ok((await this.run(`${quorate} version`)).startsWith(`quorate ${VERSION}\n`));
    // These load the two bundles that are not modules.
    assert.match(await this.run(`${quorate} ctl version && ${quorate} serve --version`), /Quorate Version/);
  }

  async tryImports(client: string, server = "quorate"): Promise<void> {
    writeFileSync(join(this.directory, "program.mjs"), PROGRAM);
    assert.equal(await this.run(`${this.#manager.node} program.mjs ${client} ${server}`), "hello\nhello\n");
  }
}

it("the registry of these tests refuses the names that are not ours", async () => {
  for (const path of ["/quorate", "/@quorate%2fclient"]) assert.equal((await fetch(registry.url + path)).status, 404);
  assert.deepEqual(registry.refused.splice(0), ["/quorate", "/@quorate/client"]);
});

describe("a package manager", () => {
  afterEach(() => assert.deepEqual(registry.refused.splice(0), [], "it asked for a name that is not ours"));

  for (const manager of MANAGERS) {
    describe(manager.name, { skip: withoutTools(manager.program) }, () => {
      const add = documented(manager, "In a project")!;
      const addGlobally = documented(manager, "The command, globally");
      const addFromGit = documented(manager, "From git, in a project");

      it("installs both tarballs in a project, without a word about scripts", async () => {
        const project = new Project(manager);
        for (const file of [QUORATE, CLIENT]) assert.doesNotMatch(await project.run(add, file), /script|postinstall/i);
        await project.tryCommand();
        await project.tryImports("@quorate/client");
      });

      it("installs the command globally", { skip: addGlobally === null && "it has no global packages" }, async () => {
        const project = new Project(manager);
        await project.run(addGlobally!, QUORATE);
        await project.tryCommand("quorate");
      });

      it("keeps the imports by aliases of packages that are published under other names", async () => {
        const project = new Project(manager);
        const aliases = /^npm install (.*@npm:.*)$/m.exec(PAGE)![1]!;
        await project.run(add.replace("FILE", manager.name === "Yarn 1" ? aliases.replaceAll(/@\d+/g, "") : aliases));
        await project.tryCommand();
        await project.tryImports("@quorate/client");
      });

      it("installs what npm packs from a git URL", async () => {
        const project = new Project(manager);
        await project.run(add, await packedFromGit());
        await project.tryCommand();
        await project.tryImports("quorate/client");
        if (addGlobally === null) return;
        await project.run(addGlobally, await packedFromGit());
        await project.tryCommand("quorate");
      });

      // tests/package.test.ts has this for npm.
      if (addFromGit === null || manager === NPM) return;
      it("builds the package from a git URL", async () => {
        const project = new Project(manager);
        await project.run(addFromGit);
        await project.tryCommand();
        await project.tryImports("quorate/client");
      });
    });
  }

  it("installs packages that work under their published names, without an alias", async () => {
    const project = new Project(NPM);
    await project.run("npm install NAME CLIENT_NAME");
    await project.tryCommand();
    await project.tryImports(PUBLISHED.npmClientName, PUBLISHED.npmName);
  });
});

it("npm update -g asks the registry for the name of a global installation, as the page warns", async () => {
  const project = new Project(NPM);
  await project.run("npm install -g FILE && { npm update -g || true; }", QUORATE);
  assert.deepEqual([...new Set(registry.refused.splice(0))], ["/quorate"]);
});

let packed: Promise<string> | undefined;

/** Resolves with the path of the tarball that the page's command builds, once, from the git URL. */
function packedFromGit(): Promise<string> {
  const project = new Project(NPM);
  packed ??= project.run(/^npm pack .*$/m.exec(PAGE)![0]).then(() => join(project.directory, basename(QUORATE)));
  return packed;
}
