/**
 * `quorate cluster client`: issues a client file (endpoints, CA certificate, client certificate and key, like a
 * kubeconfig) for the cluster of the member on this machine.
 */

import { fchmodSync, fstatSync, openSync, readFileSync, rmSync } from "node:fs";
import { CLIENT_FILE_VARIABLE, ClientFileSource, pemsOf } from "@quorate/client/client-file";
import { signingCertificate } from "@quorate/host/pki/local-ca";
import { exists } from "@quorate/host/system/file-lookup";
import { CLIENT_NAME } from "@quorate/lifecycle/pki/client-name";
import { nullOnError } from "@quorate/platform";
import { utcTimeText } from "@quorate/platform/formats";
import {
  DAY_MS,
  DAYS_MAX,
  fillNewFile,
  newClientFile,
  replaceFile,
} from "../../certificates/client-credentials-file.ts";
import { missingUserWarnings } from "../../certificates/missing-users.ts";
import type { Definition } from "../../command/command.ts";
import { throwAsFailure, UsageError } from "../../command/errors.ts";
import type { Flag, FlagValues } from "../../command/flags.ts";
import { printLine, printWarning } from "../../command/lines.ts";
import { writeOut } from "../../command/output.ts";
import {
  clientFileRoutes,
  HOST_MEMBER_FLAGS,
  signingDirectory,
  voterEndpoints,
} from "../../connection/member-on-this-host.ts";
import { ownCommand, shellQuote } from "../../connection/suggested-commands.ts";

const CLIENT_FLAGS: readonly Flag[] = [
  {
    name: "out",
    type: "string",
    short: "o",
    placeholder: "FILE",
    help: "The file to write; - is standard output. Default: NAME.pem.",
  },
  { name: "days", type: "string", placeholder: "365", help: "How many days the certificate is valid." },
  {
    name: "split",
    type: "string",
    placeholder: "FILE",
    help: "Write the CA certificate of this client file to a separate file.",
  },
  ...HOST_MEMBER_FLAGS,
];

/**
 * The earliest plausible system time. A clock that shows a date before this release is wrong, as on a machine without a
 * clock battery that boots in 1970.
 */
const CLOCK_MS_MIN = Date.UTC(2026, 0, 1);

export const CLIENT_COMMAND: Definition = {
  description: `quorate cluster client NAME... [flags]
    Issue client credentials for a program or a person on another machine. The file contains the members' addresses, the CA
    certificate, a key and a client certificate. If authentication is enabled, its holder is authenticated as the user NAME.
    Each name gets a file of its own. Deleting the user revokes its files.

  quorate cluster client --split FILE
    On any machine: for etcdctl and the clients of other languages, which need the CA certificate in a separate file.`,
  flags: CLIENT_FLAGS,
  epilog: "Exit codes: 0 the files are written; 1 none is; 2 invalid arguments.",
  run,
};

async function run(values: FlagValues, names: readonly string[]): Promise<number> {
  const empty = ["out", "split"].find((each) => values.given(each) === "");
  if (empty !== undefined) throw new UsageError(`--${empty} has no value`);
  const splitPath = values.optional("split");
  if (splitPath !== undefined && (names.length > 0 || values.isSet("out") || values.isSet("days"))) {
    throw new UsageError("--split takes an existing client file, and nothing else");
  }
  try {
    if (splitPath === undefined) await write(names, values);
    else await split(splitPath);
    return 0;
  } catch (error) {
    return throwAsFailure(error as Error);
  }
}

function checkNames(names: readonly string[], values: FlagValues): void {
  if (names.length === 0) throw new UsageError("give a name, that of the program or the person");
  if (names.length > 1 && values.isSet("out")) throw new UsageError("--out names one file, so it takes one name");

  for (const [i, name] of names.entries()) {
    if (!CLIENT_NAME.test(name)) {
      throw new UsageError(`${JSON.stringify(name)} cannot be a name: letters, digits and . @ - _ can be in one`);
    }
    if (name.endsWith(".pem"))
      throw new UsageError(`give the name without .pem: it is the user's, and --out names the file`);
    if (names.indexOf(name) < i) throw new UsageError(`${name} is given twice`);
  }
}

async function write(names: readonly string[], values: FlagValues): Promise<void> {
  checkNames(names, values);
  const days = values.wholeNumber("days", 1, DAYS_MAX) ?? 365;
  const paths = names.map((name) => values.optional("out") ?? `${name}.pem`);
  const directory = signingDirectory(values);
  // This throws if the user cannot issue certificates, which matters more than any problem with the file.
  signingCertificate(directory);
  const { endpoints, route } = await voterEndpoints(directory, values, clientFileRoutes(values));
  const textFor = (name: string): string => newClientFile(directory, { name, days, endpoints });
  if (Date.now() < CLOCK_MS_MIN) {
    const until = utcTimeText(Date.now() + days * DAY_MS);
    printWarning(`Warning: this machine's clock says ${utcTimeText(Date.now())}, so the file expires on ${until}.`);
  }

  if (paths[0] === "-") {
    // Check where stdout goes: a file created by shell redirection is usually world-readable, and a client file
    // contains a private key.
    const output = fstatSync(1);
    if (output.isFile() && output.uid === process.getuid?.()) fchmodSync(1, 0o600);
    writeOut(textFor(names[0]!));
  } else {
    await writeFiles(paths, (i) => textFor(names[i]!));
    printLine(usageLines(paths, days));
  }

  for (const warning of await missingUserWarnings(names, route)) printWarning(warning);
}

/** Writes all the files or none, so that the same command can be run again. */
async function writeFiles(paths: readonly string[], textAt: (index: number) => string): Promise<void> {
  const files: number[] = [];
  try {
    // Create the files first, so that the registry records no certificate that was never handed out.
    for (const path of paths) files.push(createFile(path));
    for (const [i, path] of paths.entries()) await fillNewFile(files[i]!, path, () => textAt(i));
  } catch (error) {
    for (const path of paths.slice(0, files.length)) rmSync(path, { force: true });
    throw error;
  }
}

function usageLines(paths: readonly string[], days: number): string[] {
  const path = paths[0]!;
  const warning =
    paths.length === 1
      ? "Anyone who has it can use the cluster, so keep it secret."
      : "Anyone who has one can use the cluster, so keep them secret.";
  return [
    `Wrote ${paths.join(", ")}, valid for ${days} ${days === 1 ? "day" : "days"}. ${warning}`,
    "",
    `  commands:                  export ${CLIENT_FILE_VARIABLE}=${shellQuote(path)}`,
    `  a program:                 connect({ file: ${JSON.stringify(path)} })`,
    `  etcdctl, other languages:  ${ownCommand()} cluster client --split ${shellQuote(path)}`,
  ];
}

/** Creates a file that only its owner can read, and returns its descriptor. Throws a user-facing Error. */
function createFile(path: string): number {
  try {
    return openSync(path, "wx", 0o600);
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    const renewal = `"${ownCommand()} cluster certificates --renew ${shellQuote(path)}" renews it`;
    const why = code === "EEXIST" ? `${path} already exists: ${renewal}, or remove it for a new one` : message;
    throw new Error(`${why}; --out names another file, and --out - prints it`, { cause: error });
  }
}

/**
 * Copies the CA certificate from a client file (a kubeconfig-like credentials file) to a separate file, because etcdctl
 * rejects a CA file that contains a key. The client's key and certificate stay in the client file, where they are
 * renewed.
 */
async function split(path: string): Promise<void> {
  const source = new ClientFileSource(path);
  if (source.path === null) throw new UsageError("--split takes the path of a client file");
  const { ca } = pemsOf(source.file);
  const caPath = `${path.replace(/\.pem$/, "")}-ca.pem`;
  const before = exists(caPath) ? readFileSync(caPath, "latin1") : null;
  if (before === null) await fillNewFile(openSync(caPath, "wx"), caPath, () => ca);
  else if (before !== ca) {
    if (!isSameCa(before, ca)) throw new Error(`${caPath} already exists, with other contents: remove it first`);
    await replaceFile(caPath, ca);
  }
  const [own, caFile] = [path, caPath].map(shellQuote);
  printLine([
    `# ${caPath} is the CA certificate. ${path} is both the certificate and the key.`,
    `export ETCDCTL_ENDPOINTS=${shellQuote(source.file.endpoints.join())}`,
    `export ETCDCTL_CACERT=${caFile} ETCDCTL_CERT=${own} ETCDCTL_KEY=${own}`,
  ]);
}

/**
 * True if each text is a single certificate and both have the same public key. Only the keys are compared, because the
 * CA's certificate may have been reissued with the same key.
 */
function isSameCa(one: string, other: string): boolean {
  const { X509Certificate } = process.getBuiltinModule("node:crypto");
  const areSingle = [one, other].every((text) => text.split("-----BEGIN").length === 2);
  const keyOf = (text: string) => new X509Certificate(text).publicKey;
  return areSingle && nullOnError(() => keyOf(one).equals(keyOf(other))) === true;
}
