/**
 * A temporary copy of the packages. One mutant at a time is applied to the copy, and the simulator or a test runs in
 * it.
 *
 *   package.json
 *   packages/                 copied
 *   docs, proto, tests        links to the repository, for the tests that read them
 *   node_modules/@quorate/…   links into the copy
 *   node_modules/…            links to the repository's other modules
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Mutant, patchedFiles } from "./mutant.ts";

const REPOSITORY = join(import.meta.dirname, "../../..");
/** The arguments that `npm run sim` passes to Node. Their flags reduce the cost of garbage collection. */
export const SIMULATOR: readonly string[] = JSON.parse(readFileSync(join(REPOSITORY, "package.json"), "utf8"))
  .scripts.sim.split(" ")
  .slice(1);

const HEAP_MEBIBYTES_MAX = 1536;
/** Buffers are allocated outside the JavaScript heap, so the operating system has to enforce this limit. */
const MEMORY_KIBIBYTES_MAX = 3 * 1024 * 1024;
const OUTPUT_CHARACTERS_MAX = 64 * 1024;

/** The exit status and output of a child process. */
export interface Exit {
  readonly code: number | null;
  /** `SIGXCPU` if the process exceeded its CPU time limit. */
  readonly signal: NodeJS.Signals | null;
  /** The tails of stdout and stderr; empty if the output was inherited. */
  readonly stdout: string;
  readonly stderr: string;
}

export interface RunOptions {
  /** The CPU time limit, in seconds. Unlike a wall-clock limit, it does not depend on the machine's load. */
  readonly secondsMax?: number;
  /** True if the child process inherits this process's stdout and stderr. */
  readonly isShown?: boolean;
}

export class WorkspaceCopy {
  readonly root: string = mkdtempSync(join(tmpdir(), "quorate-mutants-"));
  #child: ChildProcess | null = null;

  /** When this process exits, the copy is deleted and any child process running in it is killed. */
  constructor() {
    process.once("exit", () => {
      this.#child?.kill("SIGKILL");
      rmSync(this.root, { recursive: true, force: true, maxRetries: 3 });
    });
    for (const name of ["package.json", "packages"]) {
      cpSync(join(REPOSITORY, name), join(this.root, name), { recursive: true });
    }
    for (const name of ["docs", "proto", "tests"]) symlinkSync(join(REPOSITORY, name), join(this.root, name));
    const shared = join(REPOSITORY, "node_modules");
    const own = join(this.root, "node_modules");
    mkdirSync(join(shared, ".cache"), { recursive: true });
    mkdirSync(join(own, "@quorate"), { recursive: true });
    for (const name of readdirSync(shared)) {
      if (name !== "@quorate") symlinkSync(join(shared, name), join(own, name));
    }
    // npm's workspace symlinks are relative, so identical symlinks resolve into the copy.
    for (const name of readdirSync(join(shared, "@quorate"))) {
      symlinkSync(readlinkSync(join(shared, "@quorate", name)), join(own, "@quorate", name));
    }
  }

  /** Applies the mutant while `work` runs. Throws `StaleEditError`, and changes no file, if an edit does not apply. */
  async patched<T>(mutant: Pick<Mutant, "edits">, work: () => Promise<T>): Promise<T> {
    const pathOf = (file: string): string => join(this.root, "packages", file);
    const read = (file: string): string => readFileSync(pathOf(file), "utf8");
    const patched = patchedFiles(mutant, read);
    const originals = [...patched.keys()].map((file) => [file, read(file)] as const);
    try {
      for (const [file, text] of patched) writeFileSync(pathOf(file), text);
      return await work();
    } finally {
      for (const [file, text] of originals) writeFileSync(pathOf(file), text);
    }
  }

  /** Runs the copy's simulator with the arguments of `npm run sim`. */
  simulate(args: readonly string[], options: RunOptions): Promise<Exit> {
    return this.run([...SIMULATOR, ...args], options);
  }

  /** Runs Node with these arguments in the copy's root. */
  async run(args: readonly string[], { secondsMax, isShown = false }: RunOptions): Promise<Exit> {
    const limits = ["-c 0", `-d ${MEMORY_KIBIBYTES_MAX}`];
    if (secondsMax !== undefined) limits.push(`-t ${Math.ceil(secondsMax)}`);
    const script = `${limits.map((limit) => `ulimit -S ${limit};`).join(" ")} exec "$@"`;
    const node = [process.execPath, `--max-old-space-size=${HEAP_MEBIBYTES_MAX}`];
    const output = isShown ? "inherit" : "pipe";
    const child = spawn("sh", ["-c", script, "sh", ...node, ...args], {
      cwd: this.root,
      stdio: ["ignore", output, output],
      env: {
        ...process.env,
        // A portable compile cache identifies files by their contents and their path relative to the cache, which is
        // the same in every copy.
        NODE_COMPILE_CACHE: join(this.root, "node_modules/.cache/quorate-mutants"),
        NODE_COMPILE_CACHE_PORTABLE: "1",
      },
    });
    this.#child = child;
    const outputs = { stdout: "", stderr: "" };
    for (const name of ["stdout", "stderr"] as const) {
      child[name]?.setEncoding("utf8").on("data", (text: string) => {
        outputs[name] = (outputs[name] + text).slice(-OUTPUT_CHARACTERS_MAX);
      });
    }
    await once(child, "close");
    this.#child = null;
    return { code: child.exitCode, signal: child.signalCode, ...outputs };
  }
}
