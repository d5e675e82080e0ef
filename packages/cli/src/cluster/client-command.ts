/** `quorate cluster client`: writes what a program on another machine needs to reach the cluster of the member on this one. */
import { existsSync, writeFileSync } from "node:fs";
import { identify } from "@quorate/server/authority";
import { directoryHere, HERE_OPTIONS, membersHere } from "./member-here.ts";
import { type OptionTable, optionsText, readOptionsAndNames, UsageError, wholeNumber } from "./usage.ts";

export const CLIENT_OPTIONS: OptionTable = {
  days: { type: "string", value: "365", help: "How long the certificate is good." },
  ...HERE_OPTIONS,
  help: { type: "boolean", short: "h" },
};

const HELP = `Usage:

  quorate cluster client NAME [flags]
    Write the two files by which a program or a person on another machine reaches the cluster: NAME.pem, a key and a certificate
    for it, and NAME-ca.pem, by which they know the cluster. While authentication is on, they are the user NAME.

Flags:
${optionsText(CLIENT_OPTIONS)}
Exit codes: 0 the files are written; 1 they are not; 2 arguments that make no sense.
`;

const DAY_MS = 24 * 60 * 60 * 1000;

/** Resolves with the exit code. Throws {@link UsageError}. */
export async function clientCommand(args: readonly string[]): Promise<number> {
  const { values, names } = readOptionsAndNames(args, CLIENT_OPTIONS);
  if (values.help === true) {
    process.stdout.write(HELP);
    return 0;
  }
  const [name] = names;
  if (name === undefined || names.length > 1) throw new UsageError("give one name, that of the program or the person");
  if (!/^[\w@][\w.@-]{0,62}$/.test(name)) {
    throw new UsageError(`${JSON.stringify(name)} cannot be a name: letters, digits and . @ - _ can be in one`);
  }
  const days = wholeNumber(values, "days", 1, 36_500) ?? 365;
  // etcdctl refuses a file of authorities that has a key in it.
  const [file, authorityFile] = [`${name}.pem`, `${name}-ca.pem`];
  try {
    // The second may be the key of a client with such a name.
    const present = [file, authorityFile].find((each) => existsSync(each));
    if (present !== undefined) throw new Error(`${present} is there already: remove it first, or choose another name`);
    const directory = directoryHere(values);
    const endpoints = (await membersHere(values)).flatMap(({ clientURLs }) => clientURLs).join();
    const { own, authority } = identify(directory, name, days * DAY_MS);
    writeFileSync(file, own, { mode: 0o600, flag: "wx" });
    writeFileSync(authorityFile, authority);
    process.stdout.write(textAbout(file, authorityFile, endpoints, days));
    return 0;
  } catch (error) {
    if (error instanceof UsageError) throw error;
    process.stderr.write(`quorate cluster client: ${(error as Error).message}\n`);
    return 1;
  }
}

function textAbout(file: string, authorityFile: string, endpoints: string, days: number): string {
  return `Wrote ${file} and ${authorityFile}, good for ${days} days. Whoever has ${file} can use the cluster, so keep it secret.

For quorate ctl and etcdctl:
  export ETCDCTL_ENDPOINTS=${endpoints}
  export ETCDCTL_CACERT=${authorityFile} ETCDCTL_CERT=${file} ETCDCTL_KEY=${file}

For a program:
  connect("${endpoints}", { tls: { ca: "${authorityFile}", cert: "${file}", key: "${file}" } })
`;
}
