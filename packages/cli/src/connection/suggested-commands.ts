/**
 * Builds the command lines that the CLI suggests to the user. They include how this program is invoked and which
 * cluster is meant, so that they work when pasted.
 */

import { existsSync, realpathSync } from "node:fs";
import { delimiter, dirname, join, relative, resolve } from "node:path";
import { isLocalCommand, shellQuote } from "@quorate/health";
import { nullOnError } from "@quorate/platform";
import type { FlagValues } from "../command/flags.ts";

export { shellQuote };

/** Where package managers link the command in a project. */
const LINK = "node_modules/.bin/quorate";

export interface Invocation {
  /** The program's main file. */
  readonly script: string;
  readonly directory: string;
  readonly environment: Readonly<Record<string, string | undefined>>;
}

/**
 * Returns what the user types to run this program:
 *
 * | started by | result |
 * | --- | --- |
 * | the npm script `quorate` of a checkout | `npm run quorate --` |
 * | `quorate`, found on PATH | `quorate` |
 * | `npx`, or a script of a project that depends on the package | `./node_modules/.bin/quorate`, relative to the working directory |
 * | the launcher of a standalone bundle with its own Node | `./bin/quorate`, likewise |
 * | anything else | `node dist/quorate.js`, likewise |
 *
 * It never suggests `npx`. Pasted outside the project, that would fetch and run a stranger's package of the same name.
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
  // A standalone bundle with its own Node has the program in lib/dist/ and the launcher in bin/quorate.
  const launcher = join(dirname(installation), "bin/quorate");
  const isOwn = (file: string): boolean => [main, launcher].includes(realPath(file) ?? "");
  // npm adds node_modules/.bin to the PATH of its scripts; the user's shell does not have these entries.
  const pathDirectories = PATH.split(delimiter).filter((entry) => entry !== "" && !entry.endsWith("node_modules/.bin"));
  // Like the shell, this passes over the files that it cannot see.
  const first = pathDirectories.map((entry) => join(entry, "quorate")).find((file) => existsSync(file));
  if (first !== undefined && isOwn(first)) return "quorate";
  for (let ancestor = directory; ; ancestor = dirname(ancestor)) {
    if (isOwn(join(ancestor, LINK))) return `${relative(directory, ancestor) || "."}/${LINK}`;
    if (ancestor === dirname(ancestor)) break;
  }
  const hasLauncher = existsSync(launcher);
  const file = hasLauncher ? launcher : main;
  const path = relative(directory, file);
  const shown = path.startsWith("..") ? file : hasLauncher ? `./${path}` : path;
  return hasLauncher ? shellQuote(shown) : `node ${shellQuote(shown)}`;
}

/** Resolves symbolic links. Returns null if the file does not exist. */
function realPath(path: string): string | null {
  return nullOnError(() => realpathSync(path));
}

/** The default directory for the local cluster that `quorate cluster up` runs. */
export const DIRECTORY_DEFAULT = "quorate-cluster.etcd";

export function directoryOf(values: FlagValues): string {
  return resolve(values.optional("data-dir") ?? DIRECTORY_DEFAULT);
}

/** Returns the directory as the user would type it: relative if it is below the working directory. */
export function shownDirectory(directory: string): string {
  const path = relative(process.cwd(), directory);
  return path === "" || path.startsWith("..") ? directory : `./${path}`;
}

/** Returns ` --data-dir=...` for a suggested command, or "" if the directory is the default. */
export function directoryFlag(directory: string): string {
  return directory === resolve(DIRECTORY_DEFAULT) ? "" : ` --data-dir=${shellQuote(shownDirectory(directory))}`;
}

/**
 * Builds a `quorate ctl` command that `quorate cluster status` suggests, with the flags needed to reach the same
 * cluster. Environment variables are inherited anyway, and the password is left out so that the command prompts for it.
 *
 * - `words`: the subcommand, such as "defrag --cluster".
 * - `values`: the flags that were given to `cluster status`.
 * - `endpoints`: the endpoints that were used without a flag or environment variable; null for the default endpoint.
 * - `program`: what the user types to run `quorate`.
 */
export function suggestedCtlCommand(
  words: string,
  values: FlagValues,
  endpoints: string | null,
  program: string = ownCommand(),
  environment: Invocation["environment"] = process.env,
): string {
  const hasOwnEndpoints = words.includes(" --endpoints=");
  const flags = connectionFlags(values, endpoints).filter(
    (flag) => !(hasOwnEndpoints && flag.startsWith("--endpoints=")),
  );
  const command = [program, "ctl", ...flags, words].join(" ");
  // Like etcdctl, `quorate ctl` rejects a flag whose environment variable is also set.
  const isShadowed = environment.ETCDCTL_ENDPOINTS !== undefined && command.includes(" --endpoints=");
  return isShadowed ? `env -u ETCDCTL_ENDPOINTS ${command}` : command;
}

/**
 * Builds the full command line for a suggested top-level `quorate` command, `quorate ctl` command or `quorate cluster`
 * command.
 */
export type CommandFormatter = Readonly<Record<"own" | "ctl" | "cluster", (words: string) => string>>;

export function commandFormatterFor(values: FlagValues, local: string | null): CommandFormatter {
  // Not every command accepts --data-dir, but all of them find a member's certificates through $ETCD_DATA_DIR.
  const directory = values.optional("data-dir");
  const prefix = directory === undefined ? "" : `env ETCD_DATA_DIR=${shellQuote(directory)} `;
  return {
    own: (words) => prefix + [ownCommand(), words, ...connectionFlags(values, null)].join(" "),
    ctl: (words) => prefix + suggestedCtlCommand(words, values, local),
    cluster: (words) => prefix + suggestedClusterCommand(words, values),
  };
}

/**
 * Builds a suggested `quorate cluster` command. One that works on local files, such as `rescue`, gets no
 * connection flags. If the command needs a password, it gets a placeholder for one, because `quorate cluster`
 * commands never prompt for a password.
 */
function suggestedClusterCommand(words: string, values: FlagValues): string {
  const flags = isLocalCommand(words) ? [] : connectionFlags(values, null);
  const lacksPassword = flags.some((flag) => flag.startsWith("--user=")) && !process.env.ETCDCTL_PASSWORD;
  return [ownCommand(), "cluster", words, ...flags, ...(lacksPassword ? ["--password=PASSWORD"] : [])].join(" ");
}

/** Returns the endpoint and credential flags for {@link suggestedCtlCommand}. */
export function connectionFlags(values: FlagValues, endpoints: string | null): string[] {
  const flags = ["client-file", "endpoints", "cacert", "cert", "key", "user"].flatMap((name) => {
    const value = values.optional(name) ?? (name === "endpoints" ? endpoints : null);
    if (value === null) return [];
    // --client-file also takes the file's text, with its private key.
    if (value.includes("-----BEGIN")) return [`--${name}=FILE`];
    return [`--${name}=${shellQuote(name === "user" ? value.split(":")[0]! : value)}`];
  });
  if (values.isTrue("insecure-skip-tls-verify")) flags.push("--insecure-skip-tls-verify");
  return flags;
}
