/** `quorate cluster certificates`: reads the flags and the files that are named, renews if it is told to, and prints the report. */
import type { X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { ClientFileSource, hasEndpoints } from "@quorate/client/client-file";
import { ACCESS_OPTIONS, accessOf, authorityFileOf, clientFileOf, setting } from "./access.ts";
import { type Held, reportOn } from "./certificate-report.ts";
import { DAYS_MOST } from "./client-files.ts";
import { CONSENT_OPTIONS, Refusal, say } from "./consent.ts";
import { HERE_OPTIONS } from "./member-here.ts";
import { ownCommand } from "./own-command.ts";
import {
  type OptionTable,
  type OptionValues,
  optionsText,
  readOptionsAndNames,
  UsageError,
  wholeNumber,
} from "./usage.ts";

export const CERTIFICATES_OPTIONS: OptionTable = {
  renew: { type: "boolean", help: "Renew the client files that are named, or else the certificates of all members." },
  days: {
    type: "string",
    value: "DAYS",
    help: "How long renewed client files are good. Default: as long as each was.",
  },
  ...CONSENT_OPTIONS,
  "data-dir": HERE_OPTIONS["data-dir"]!,
  ...ACCESS_OPTIONS,
  help: { type: "boolean", short: "h" },
};

const HELP = `Usage:

  quorate cluster certificates [FILE...] [flags]
    Show until when the certificates are good: those of all members, Quorate's or etcd's, of their authority, and of the FILEs, which
    are client files or certificates. It works when they have ended, too, and says what to do.

  quorate cluster certificates --renew [FILE...] [flags]
    On the machine of a voter that was started with --address or --join: have all members make new certificates now, or write the
    client FILEs anew, with the addresses that the members have today.

Flags:
${optionsText(CERTIFICATES_OPTIONS)}
Exit codes: 0 all are good for 30 more days, or were renewed; 1 some end sooner, have ended, were not seen or were not renewed;
2 arguments that make no sense.
`;

/** Resolves with the exit code. Rejects with {@link UsageError} or {@link Refusal}. */
export async function certificatesCommand(args: readonly string[]): Promise<number> {
  const { values: flags, names } = readOptionsAndNames(args, CERTIFICATES_OPTIONS);
  if (flags.help === true) {
    process.stdout.write(HELP);
    return 0;
  }
  const days = wholeNumber(flags, "days", 1, DAYS_MOST);
  if (days !== undefined && (flags.renew !== true || names.length === 0))
    throw new UsageError("--days goes with --renew FILE");
  // Only here: they load much of the server, and completing a command in a shell loads this file.
  const { certificatesInFile } = await import("@quorate/server/certificates");
  const { surveyCertificates } = await import("./certificate-survey.ts");
  const { renewFiles, renewMembers } = await import("./certificate-renewal.ts");
  const files = names.map((path) => heldIn(path, certificatesInFile));

  if (flags.renew === true && files.length > 0) {
    const other = files.find(({ isClientFile }) => !isClientFile);
    if (other !== undefined) {
      throw new Refusal(
        `${other.name} is no client file: have its authority sign a new certificate with the same common name`,
      );
    }
    await renewFiles(
      names.map((path) => new ClientFileSource(path)),
      days,
      flags,
    );
    return 0;
  }

  // A client file that is asked about also says where its cluster is.
  const leading = flags.endpoints === undefined ? files.find(({ isClientFile }) => isClientFile)?.name : undefined;
  const values: OptionValues = { "client-file": leading, ...flags };
  const access = await accessOf(values, { takesEnded: true });
  let sights = await surveyCertificates(access, values);
  if (values.renew === true) {
    if (!(await renewMembers(sights.sights, values))) return 0;
    sights = await surveyCertificates(access, values);
    say("");
  }
  const [source, own, authorityFile] = [clientFileOf(values), setting(values, "cert"), authorityFileOf(values)];
  const held = [
    ...files,
    ...(source === null ? [] : [heldBy(source)]),
    ...(own === undefined ? [] : [heldIn(own, certificatesInFile)]),
  ];
  const trusted = authorityFile === null ? [] : trustedIn(authorityFile, certificatesInFile);
  const { text, isWell } = reportOn({ ...sights, held, trusted }, Date.now(), ownCommand());
  say(text);
  return isWell ? 0 : 1;
}

type Read = (contents: Uint8Array | string) => X509Certificate[];

/** Throws {@link UsageError}. */
function heldIn(path: string, read: Read): Held {
  try {
    const contents = readFileSync(path);
    return hasEndpoints(contents)
      ? heldBy(new ClientFileSource(path))
      : { name: path, isClientFile: false, shown: read(contents) };
  } catch (error) {
    const { message } = error as Error;
    throw new UsageError(message.includes(path) ? message : `${path} cannot be used: ${message}`, { cause: error });
  }
}

function heldBy({ path, file }: ClientFileSource): Held {
  return { name: path ?? "FILE", isClientFile: true, shown: [file.certificate, ...file.authorities] };
}

/** `given`: a path, or PEM. Clients do without the damaged certificates in such a file. */
function trustedIn(given: string, read: Read): X509Certificate[] {
  try {
    return read(given.includes("-----BEGIN") ? given : readFileSync(given));
  } catch {
    return [];
  }
}
