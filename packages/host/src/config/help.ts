/** The texts of `quorate serve --help` and `--version`. */
import { arch, platform } from "node:os";
import { COMMIT, VERSIONS } from "@quorate/membership";
import { gateList } from "./feature-gates.ts";
import { FLAGS, type Flag } from "./flags.ts";

export const USAGE = `Usage:

  quorate serve [flags]
    Start a member.

  quorate serve --version
    Show the version.

  quorate serve -h | --help
    Show the help information.

  quorate serve --config-file
    Path to the configuration file. Note that if a configuration file is provided,
    other command line flags and environment variables will be ignored, unless they ask for protection.

  quorate gateway start [flags]
    Run a TCP proxy in front of a cluster, in place of a member.
`;

/** The section headings of the help, keyed by the first flag of each section. */
const HEADINGS: Readonly<Record<string, string>> = {
  address: "Member",
  "initial-advertise-peer-urls": "Clustering",
  "cert-file": "Security",
  "auth-token": "Auth",
  "enable-pprof": "Profiling, metrics and tracing",
  logger: "Logging",
  "backup-to": "Backups",
  "corrupt-check-time": "Features",
  "force-new-cluster": "Unsafe",
  "config-file": "Others",
};

export interface Topic {
  readonly heading: string;
  readonly flags: readonly Flag[];
}

/** Returns all flags grouped by help section, in table order. */
export function flagTopics(): Topic[] {
  const topics: { heading: string; flags: Flag[] }[] = [];
  for (const flag of FLAGS) {
    const heading = HEADINGS[flag.name];
    if (heading !== undefined) topics.push({ heading, flags: [] });
    topics.at(-1)!.flags.push(flag);
  }
  return topics;
}

/** Returns a flag's help text, followed by the reason if the flag has no effect. */
export function helpOf({ help, reason }: Flag): string {
  return reason === null ? help : `${help} No effect here: ${reason}.`;
}

/** The list of flags that `--help` prints after the usage. */
export function flagList(): string {
  const line = (flag: Flag): string => {
    const more = flag.name === "feature-gates" ? gateList() : "";
    return `  --${flag.name} '${flag.default}'\n    ${helpOf(flag)}\n${more}`;
  };
  return flagTopics()
    .map(({ heading, flags }) => `\n${heading}:\n${flags.map(line).join("")}`)
    .join("");
}

/** Returns the output of `--version`: etcd's lines, which scripts parse, and Quorate's version. */
export function versionText(): string {
  return (
    `etcd Version: ${VERSIONS.etcd}\nGit SHA: ${COMMIT ?? "Not provided"}\n` +
    `Go Version: none (Node ${process.version})\n` +
    `Go OS/Arch: ${platform()}/${arch() === "x64" ? "amd64" : arch()}\nQuorate Version: ${VERSIONS.own}\n`
  );
}
