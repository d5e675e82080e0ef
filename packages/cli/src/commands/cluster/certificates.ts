/**
 * `quorate cluster certificates`: parses the flags, reads the named files, renews certificates with --renew, and prints
 * the expiry report.
 */

import type { X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { ClientFileSource, hasEndpoints } from "@quorate/client/client-file";
import { caCertificates, directoryWithCa } from "@quorate/host/pki/local-ca";
import { nullOnError } from "@quorate/platform";
import { DAYS_MAX } from "../../certificates/client-credentials-file.ts";
import { type CertificateFile, reportOn } from "../../certificates/expiry-report.ts";
import type { LocalCa } from "../../certificates/trust-check.ts";
import type { Definition } from "../../command/command.ts";
import { DRY_RUN_FLAG, YES_FLAG } from "../../command/confirmation.ts";
import { CommandError, UsageError } from "../../command/errors.ts";
import type { Flag } from "../../command/flags.ts";
import { FlagValues } from "../../command/flags.ts";
import { printLine } from "../../command/lines.ts";
import { writeOut } from "../../command/output.ts";
import {
  CONNECTION_FLAGS,
  clientFileOf,
  givenDirectory,
  resolveConnection,
  setting,
  trustedCaOf,
} from "../../connection/connection-options.ts";
import { DATA_DIR_FLAG } from "../../connection/member-on-this-host.ts";
import { ownCommand } from "../../connection/suggested-commands.ts";

const CERTIFICATES_FLAGS: readonly Flag[] = [
  {
    name: "renew",
    type: "bool",
    help: "Renew the named client files or, without a FILE, the certificates of all members.",
  },
  {
    name: "days",
    type: "string",
    placeholder: "DAYS",
    help: "How long renewed client files are valid. Default: the original validity period of each.",
  },
  { name: "rotate-ca", type: "bool", help: "Replace the built-in CA and its key, or resume that." },
  {
    name: "drop-old-clients",
    type: "bool",
    help: "Reject the client certificates of the CAs that a rotation has replaced.",
  },
  {
    name: "write-out",
    type: "string",
    short: "w",
    placeholder: "table",
    help: "table or json.",
    choices: ["table", "json"],
  },
  DRY_RUN_FLAG,
  YES_FLAG,
  DATA_DIR_FLAG,
  ...CONNECTION_FLAGS,
];

export const CERTIFICATES_COMMAND: Definition = {
  description: `quorate cluster certificates [FILE...] [flags]
    Show when certificates expire: those of all members, Quorate's or etcd's, of their certificate authority (CA), and of the FILEs, which
    are client files or certificates. It also works when they have expired, and prints what to do. Each FILE is verified against the
    cluster's CA. The cluster is that of --endpoints or --client-file, else that of the member on this machine, else the first FILE's.
    With the built-in CA it also lists what was issued, to whom, until when, and what is revoked. If authentication is enabled, that
    list is for root, and for a local user who can read a voter's data directory.

  quorate cluster certificates --renew [FILE...] [flags]
    On the machine of a voter that was started with --address or --join: make all members renew their certificates now, or reissue the
    client FILEs with the members' current addresses.

  quorate cluster certificates --rotate-ca [flags]
  quorate cluster certificates --drop-old-clients [flags]
    On the machine of such a voter: replace the CA and its key without downtime, and list the clients that still use the old CA. After
    Ctrl-C, run it again. Old client files keep working until --drop-old-clients; --renew FILE moves one to the new CA.`,
  flags: CERTIFICATES_FLAGS,
  epilog: `Exit codes: 0 all are valid for 30 more days, or were renewed or rotated; 1 some expire sooner, have expired, are not yet valid, are of another
cluster or revoked, were not seen or were not renewed or rotated; 2 invalid arguments, or a FILE that is unreadable or has the wrong key.`,
  run,
};

async function run(flags: FlagValues, names: readonly string[]): Promise<number> {
  const days = flags.wholeNumber("days", 1, DAYS_MAX);
  if (days !== undefined && (!flags.isTrue("renew") || names.length === 0))
    throw new UsageError("--days goes with --renew FILE");
  const format = flags.given("write-out") ?? "table";
  if (format !== "table" && format !== "json")
    throw new UsageError(`--write-out must be table or json, not ${JSON.stringify(format)}`);
  if (format === "json" && flags.isTrue("renew")) throw new UsageError("--write-out json does not go with --renew");
  const rotationFlag = ["rotate-ca", "drop-old-clients"].find((name) => flags.isTrue(name));
  if (rotationFlag !== undefined) {
    const other =
      names.length > 0 ? "a FILE" : flags.isTrue("renew") ? "--renew" : format === "json" ? "--write-out json" : null;
    if (other !== null) throw new UsageError(`--${rotationFlag} does not go with ${other}`);
    // The data directory alone selects the cluster, so these flags would suggest that another one is changed.
    const remote = ["endpoints", "client-file"].find((name) => flags.isSet(name));
    if (remote !== undefined)
      throw new UsageError(
        `--${rotationFlag} does not go with --${remote}: run it on the machine of a voter, whose --data-dir selects the cluster`,
      );
    return (await import("../../certificates/ca-rotation.ts")).rotationCommand(flags);
  }
  // Imported lazily: these modules load much of `host`, and shell completion imports this file.
  const { certificatesInFile, checkKeyInFile } = await import("@quorate/host/pki/certificate-inspection");
  const { scanCertificates } = await import("../../certificates/certificate-scan.ts");
  const { renewFiles, renewMembers } = await import("../../certificates/certificate-renewal.ts");
  const { isOfAnotherCluster, trustOf } = await import("../../certificates/trust-check.ts");
  const { issuanceJson, issuanceLines, issuanceReportOf } = await import("../../certificates/issuance-report.ts");
  const readWithKey = (contents: Uint8Array): X509Certificate[] => {
    const certificates = certificatesInFile(contents);
    checkKeyInFile(contents, certificates);
    return certificates;
  };
  const files = names.map((path) => ({ ...readCertificateFile(path, readWithKey), isArgument: true }));

  if (flags.isTrue("renew") && files.length > 0) {
    const other = files.find(({ isClientFile }) => !isClientFile);
    if (other !== undefined) {
      throw new CommandError(
        `${other.name} is no client file: have its CA sign a new certificate with the same common name`,
      );
    }
    await renewFiles(names, days, flags);
    return 0;
  }

  // If an argument is a client file (a kubeconfig-like credentials file), connect to the endpoints in that file. Do not
  // do so if the member on this machine and the file belong to different clusters.
  const local = localCaOf(flags);
  const locatingFile = files.find((file) => file.isClientFile && !isOfAnotherCluster(file, local));
  const locatingPath = flags.isSet("endpoints") ? undefined : locatingFile?.name;
  const values = flags.withDefaults(FlagValues.of({ "client-file": locatingPath }));
  const connection = await resolveConnection(values, { allowExpired: true });
  let presentations = await scanCertificates(connection, values);
  if (values.isTrue("renew")) {
    if (!(await renewMembers(presentations.presentations, values))) return 0;
    presentations = await scanCertificates(connection, values);
    printLine("");
  }
  const source = clientFileOf(values);
  const own = setting(values, "cert");
  const trustedCa = trustedCaOf(values, connection);
  const allFiles = [
    ...files,
    ...(source === null ? [] : [certificateFileOf(source)]),
    ...(own === undefined ? [] : [readCertificateFile(own, certificatesInFile)]),
  ];
  // Clients do not fail on corrupt certificates among the trusted ones either.
  const readTrusted = (ca: string) => certificatesInFile(ca.includes("-----BEGIN") ? ca : readFileSync(ca));
  const trusted = trustedCa === null ? [] : (nullOnError(() => readTrusted(trustedCa)) ?? []);
  const seen = { ...presentations, files: allFiles, trusted };
  const issuance = await issuanceReportOf(seen, local, connection, ownCommand());
  const checked = { ...seen, revokedFiles: issuance.revokedFiles };
  const { lines, isHealthy, json } = reportOn(
    { ...checked, trust: trustOf(checked, local, ownCommand()) },
    Date.now(),
    ownCommand(),
  );
  if (format === "json") writeOut(`${JSON.stringify({ ...json, ...issuanceJson(issuance) }, null, 2)}\n`);
  else printLine([...issuanceLines(issuance), ...lines]);
  if (format === "table" && local !== null && local.certificates.length > 1)
    await (await import("../../certificates/ca-rotation.ts")).printOpenRotation(local.directory);
  return isHealthy ? 0 : 1;
}

/**
 * Returns the built-in CA of the member on this machine. Returns null if there is none, or if this user cannot read its
 * files. Also returns null if --endpoints or --client-file selects the cluster and --data-dir is not given.
 */
function localCaOf(flags: FlagValues): LocalCa | null {
  const isNamed = flags.isSet("endpoints") || flags.isSet("client-file");
  if (isNamed && !flags.isSet("data-dir")) return null;
  const directory = directoryWithCa(givenDirectory(flags), process.cwd());
  const certificates = directory === null ? [] : caCertificates(directory);
  return certificates.length === 0 ? null : { directory: directory!, certificates };
}

/** Reads a client file or a certificate file. Throws {@link UsageError}. */
function readCertificateFile(path: string, read: (contents: Uint8Array) => X509Certificate[]): CertificateFile {
  try {
    const contents = readFileSync(path);
    return hasEndpoints(contents)
      ? certificateFileOf(new ClientFileSource(path))
      : { name: path, isClientFile: false, chain: read(contents) };
  } catch (error) {
    const { message } = error as Error;
    throw new UsageError(message.includes(path) ? message : `${path} cannot be used: ${message}`, { cause: error });
  }
}

function certificateFileOf({ path, file }: ClientFileSource): CertificateFile {
  return { name: path ?? "FILE", isClientFile: true, chain: [file.certificate, ...file.authorities] };
}
