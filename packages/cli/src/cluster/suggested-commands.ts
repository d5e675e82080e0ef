/**
 * Finds out what a user has to type to run this program again, and for which cluster, so that the commands which it prints work when
 * they are pasted.
 */
import { existsSync, realpathSync } from "node:fs";
import { delimiter, dirname, join, relative, resolve } from "node:path";
import { shellQuote } from "@quorate/platform";
import { type OptionValues, textOf } from "./option-parser.ts";

export { shellQuote };

export interface Invocation {
  /** The program's main file. */
  readonly script: string;
  readonly directory: string;
  readonly environment: Readonly<Record<string, string | undefined>>;
}

/**
 * | started by | result |
 * | --- | --- |
 * | the script `quorate` of a checkout | `npm run quorate --` |
 * | `quorate`, found on PATH | `quorate` |
 * | `npx`, or a script of a project that depends on the package | `npx quorate` |
 * | the launcher of a folder with its own Node | `./bin/quorate`, as seen from the directory |
 * | anything else | `node dist/quorate.js`, likewise |
 */
export function ownCommand(
  { script, directory, environment }: Invocation = {
    script: process.argv[1]!,
    directory: process.cwd(),
    environment: process.env,
  },
): string {
  const main = realPath(script) ?? script;
  const { npm_lifecycle_event: npmScript, npm_package_json: npmPackage = "", PATH = "" } = environment;
  const installation = dirname(dirname(main));
  if (npmScript === "quorate" && realPath(dirname(npmPackage)) === installation) return "npm run quorate --";
  // A folder with its own Node has the program in lib/dist/, and starts it by bin/quorate.
  const launcher = join(dirname(installation), "bin/quorate");
  const isOwn = (file: string): boolean => [main, launcher].includes(realPath(file) ?? "");
  // npm puts these folders on the PATH of its scripts; the user's shell does not have them.
  const pathDirectories = PATH.split(delimiter).filter((entry) => entry !== "" && !entry.endsWith("node_modules/.bin"));
  const first = pathDirectories.map((entry) => join(entry, "quorate")).find((file) => existsSync(file));
  if (first !== undefined && isOwn(first)) return "quorate";
  for (let ancestor = directory; ; ancestor = dirname(ancestor)) {
    if (isOwn(join(ancestor, "node_modules/.bin/quorate"))) return "npx quorate";
    if (ancestor === dirname(ancestor)) break;
  }
  const hasLauncher = existsSync(launcher);
  const file = hasLauncher ? launcher : main;
  const path = relative(directory, file);
  const shown = path.startsWith("..") ? file : hasLauncher ? `./${path}` : path;
  return hasLauncher ? shellQuote(shown) : `node ${shellQuote(shown)}`;
}

/** Null if there is no such file. */
function realPath(path: string): string | null {
  try {
    return realpathSync(path);
  } catch {
    return null;
  }
}

/** Where the cluster of `cluster up` lives, unless `--data-dir` says otherwise. */
export const DIRECTORY_DEFAULT = "quorate-cluster.etcd";

export function directoryOf(values: OptionValues): string {
  return resolve(textOf(values, "data-dir") ?? DIRECTORY_DEFAULT);
}

/** The directory as the user would type it. */
export function shownDirectory(directory: string): string {
  const path = relative(process.cwd(), directory);
  return path === "" || path.startsWith("..") ? directory : `./${path}`;
}

/** ` --data-dir=...` for a command that is to find the directory; empty if it does so without. */
export function directoryFlag(directory: string): string {
  return directory === resolve(DIRECTORY_DEFAULT) ? "" : ` --data-dir=${shellQuote(shownDirectory(directory))}`;
}

/**
 * A command that `quorate cluster status` advises, with what it takes to reach the cluster that was asked about. `words`: a command of
 * `quorate ctl`, as in "defrag --cluster"; `values`: the flags that were given for the status. Variables reach the next command by
 * themselves, and a password is asked for, so that none is shown. `endpoints`: what was asked without a flag or a variable; null: what
 * is asked by default. `program`: what the user types for `quorate`.
 */
export function suggestedCtlCommand(
  words: string,
  values: OptionValues,
  endpoints: string | null,
  program: string = ownCommand(),
  environment: Invocation["environment"] = process.env,
): string {
  const hasOwnEndpoints = words.includes(" --endpoints=");
  const flags = connectionFlags(values, endpoints).filter(
    (flag) => !(hasOwnEndpoints && flag.startsWith("--endpoints=")),
  );
  const command = [program, "ctl", ...flags, words].join(" ");
  // Like etcdctl, the command rejects a flag whose variable is set as well.
  const isShadowed = environment.ETCDCTL_ENDPOINTS !== undefined && command.includes(" --endpoints=");
  return isShadowed ? `env -u ETCDCTL_ENDPOINTS ${command}` : command;
}

/** The flags of {@link suggestedCtlCommand}. */
export function connectionFlags(values: OptionValues, endpoints: string | null): string[] {
  const flags = ["client-file", "endpoints", "cacert", "cert", "key", "user"].flatMap((name) => {
    const value = textOf(values, name) ?? (name === "endpoints" ? endpoints : null);
    if (value === null) return [];
    return [`--${name}=${shellQuote(name === "user" ? value.split(":")[0]! : value)}`];
  });
  if (values["insecure-skip-tls-verify"] === true) flags.push("--insecure-skip-tls-verify");
  return flags;
}
