/** The environment variables that the runner gives to the tests. */
import { existsSync, mkdirSync, symlinkSync } from "node:fs";
import { delimiter, join, resolve } from "node:path";
import { usePinnedTools } from "../../packaging/tools.ts";

export type Environment = Readonly<Record<string, string | undefined>>;

export interface EnvironmentOptions {
  /** Whether sweeps run in full, and tests draw new seeds. */
  readonly isThorough: boolean;
  /** The value of `RUN_SEED` in harness/processes.ts. Default: 1. */
  readonly seed: string | undefined;
  /** The path of the Node that runs the members and commands. Default: this one. */
  readonly node: string | undefined;
}

/** What a test may take for granted besides Node. */
const USUAL_COMMANDS = "sh env cat cp df dirname grep ls mkdir mkfifo readlink rm sed sleep true uname".split(" ");

/** Returns the environment of the tests. */
export function environmentOf({ isThorough, seed, node }: EnvironmentOptions): Environment {
  return {
    // With this variable, the tests run the compiled build, which starts in a third of the CPU time.
    QUORATE_TEST_NODE: process.execPath,
    NODE_COMPILE_CACHE: resolve("node_modules/.cache/quorate"),
    // etcd, Helm and Kubernetes collect garbage less often, which costs memory and saves CPU time.
    GOGC: "400",
    ...process.env,
    ...(isThorough ? { QUORATE_TEST_THOROUGH: "1" } : {}),
    ...(seed === undefined ? {} : { QUORATE_TEST_SEED: seed }),
    ...(node === undefined ? {} : { QUORATE_TEST_NODE: node }),
  };
}

/** Returns the variables that hide every program but the usual commands. It fills `directory`, which the caller removes. */
export function bareMachine(directory: string): Environment {
  const commands = join(directory, "commands");
  mkdirSync(commands);
  for (const name of USUAL_COMMANDS) symlinkSync(programPath(name)!, join(commands, name));
  return { PATH: commands, XDG_CACHE_HOME: join(directory, "cache"), QUORATE_REQUIRE_GO: undefined };
}

/** Finds a program by its path, among those of `npm run programs`, or on PATH. */
export function programPath(name: string): string | undefined {
  usePinnedTools();
  const directories = name.includes("/") ? ["."] : process.env.PATH!.split(delimiter);
  return directories.map((directory) => resolve(directory, name)).find((path) => existsSync(path));
}
