/**
 * Carries out `quorate cluster revoke`: selects the voter, asks before the command locks itself out, and reports who
 * enforces the revocation.
 */
import type { X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import type { Confirmation } from "@quorate/api/messages";
import { methods } from "@quorate/client/cluster";
import type { SelfReport } from "@quorate/health";
import { certificatesInFile } from "@quorate/host/pki/certificate-inspection";
import { directoryWithCa, hasMember, unreadableDirectory } from "@quorate/host/pki/local-ca";
import { fingerprintOf } from "@quorate/lifecycle/join/join-token";
import { isAcknowledged } from "@quorate/lifecycle/pki/registry-quorum";
import { confirmPlan } from "../command/confirmation.ts";
import { CommandError, UsageError } from "../command/errors.ts";
import type { FlagValues } from "../command/flags.ts";
import { printLine } from "../command/lines.ts";
import {
  type ConnectionOptions,
  clientFileOf,
  givenDirectory,
  resolveConnection,
  setting,
} from "../connection/connection-options.ts";
import { type Address, type Endpoint, parseAddress } from "../connection/endpoint-client.ts";
import { connectionFlags, ownCommand, shellQuote } from "../connection/suggested-commands.ts";
import { REPORT } from "../session/own-methods.ts";
import {
  endpointsClient,
  firstResponse,
  isRejectedAsRevoked,
  NoResponse,
  ownMemberClient,
  PROBE_TIMEOUT_MS,
  probe,
  type RegistryClient,
  type RevocationOutcome,
} from "./registry-client.ts";
import { adviceAfter, confirmationReport, planLines } from "./revocation-report.ts";
import type { Subject } from "./revocation-subject.ts";

/** After this command has revoked its own certificate: how long it waits for a member to reject that certificate. */
const FIRST_REJECTION_TIMEOUT_MS = 30_000;
/** How long the command waits for the other members, once one member has rejected its certificate. */
const OTHER_REJECTIONS_TIMEOUT_MS = 4000;
const POLL_INTERVAL_MS = 200;
const OWN_CERTIFICATES = "with your own certificates, revoke by --client-crl-file and --peer-crl-file";

/** Resolves with the exit code. Rejects with {@link UsageError} or {@link CommandError}. */
export async function revoke(subject: Subject, values: FlagValues): Promise<number> {
  const connection = isRemote(values) ? await resolveConnection(values) : null;
  const directory = connection === null ? localDirectory(values) : null;
  const client = connection === null ? ownMemberClient(directory!) : endpointsClient(connection);
  const plan = await client.revoke({ ...subject, dryRun: true });
  const isOwn = connection !== null && coversCertificate(plan, ownCertificateOf(values));
  const where = values.optional("data-dir");
  const flags = where === undefined ? connectionFlags(values, null) : [`--data-dir=${shellQuote(where)}`];
  const commandFor = (words: string, isLocalOnly = false): string =>
    [ownCommand(), "cluster", words, ...(isOwn || (isLocalOnly && connection !== null) ? [] : flags)].join(" ");

  if (isOwn || values.isTrue("dry-run")) {
    printLine(planLines(plan, "This revokes"));
    if (isOwn)
      printLine("That includes the certificate that this command uses. A new one is issued on a voter's machine.");
    if (!(await confirmPlan(values))) {
      printLine([...adviceAfter(plan, commandFor), "Nothing was changed."]);
      return 0;
    }
  }
  const outcome = isOwn
    ? await revokeOwn(subject, plan, client, connection)
    : await client.revoke({ ...subject, dryRun: false }).catch(throwAsUnknownOutcome);
  const { lines, isEnforced } = confirmationReport(outcome);
  printLine([...planLines(outcome, "Revoked"), ...lines, ...adviceAfter(outcome, commandFor)]);
  return isEnforced ? 0 : 1;
}

/** True if flags or environment variables select endpoints. --data-dir takes precedence over the variables. */
function isRemote(values: FlagValues): boolean {
  if (!values.isSet("data-dir")) return setting(values, "endpoints") !== undefined || clientFileOf(values) !== null;
  const other = ["endpoints", "client-file"].find((each) => values.isSet(each));
  if (other !== undefined) throw new UsageError(`--data-dir and --${other} each select a cluster: give one of them`);
  return false;
}

/** Finds this machine's member. There is no fallback to the default endpoint, which might be another cluster's. */
function localDirectory(values: FlagValues): string {
  const given = givenDirectory(values);
  const directory = directoryWithCa(given, process.cwd());
  if (directory !== null) return directory;
  const closed = unreadableDirectory(given, process.cwd());
  if (closed !== null)
    throw new CommandError(
      `you have no permission to read ${closed}: run it as the member's user, or give --client-file`,
    );
  if (given === undefined) {
    const missing = "no member that was started with --address or --join was found here";
    throw new CommandError(`${missing}: give --data-dir or --client-file; ${OWN_CERTIFICATES}`);
  }
  if (!hasMember(given)) throw new CommandError(`${given} is not the data directory of a member`);
  throw new CommandError(`the member in ${given} has no built-in CA; ${OWN_CERTIFICATES}`);
}

/** Returns the certificate that this command presents, if the user has named one. */
function ownCertificateOf(values: FlagValues): X509Certificate | null {
  const path = setting(values, "cert");
  return path === undefined
    ? (clientFileOf(values)?.file.certificate ?? null)
    : certificatesInFile(readFileSync(path))[0]!;
}

function coversCertificate({ revocations }: RevocationOutcome, own: X509Certificate | null): boolean {
  if (own === null) return false;
  const identifiers: Readonly<Record<string, string | undefined>> = {
    name: /^CN=(.*)$/m.exec(own.subject)?.[1],
    serial: own.serialNumber.toLowerCase(),
    key: fingerprintOf(own.publicKey).toString("hex"),
  };
  return revocations.some(({ kind, value }) => identifiers[kind] === value);
}

function throwAsUnknownOutcome(error: Error): never {
  if (!(error instanceof NoResponse)) throw error;
  throw new CommandError(`${error.message}, so it may or may not be revoked: run the command again`, {
    cause: error,
  });
}

/**
 * Revokes the certificate that this command uses. The voter closes the connection as soon as it enforces the revocation,
 * so the response is lost. Each member then confirms by rejecting the certificate.
 */
async function revokeOwn(
  subject: Subject,
  plan: RevocationOutcome,
  client: RegistryClient,
  connection: ConnectionOptions,
): Promise<RevocationOutcome> {
  const ask = <Response>(call: (at: Endpoint) => Promise<Response>, what: (why: string) => string): Promise<Response> =>
    firstResponse(connection.addresses, connection.credentials, PROBE_TIMEOUT_MS, call).catch((cause: Error) => {
      throw new CommandError(`no endpoint returned ${what(cause.message)}, and nothing was changed`, { cause });
    });
  const { members } = await ask(
    (at) => at.call(methods.memberList, {}),
    (why) => `the member list (${why})`,
  );
  const { json } = await ask(
    (at) => at.call(REPORT, {}),
    () => "its status",
  );
  try {
    return await client.revoke({ ...subject, dryRun: false });
  } catch (error) {
    if (!(error instanceof NoResponse)) throw error;
    const deadline = { atMs: performance.now() + FIRST_REJECTION_TIMEOUT_MS };
    const confirmations = await Promise.all(
      members.map(async ({ ID, name, isLearner, clientURLs }): Promise<Confirmation> => {
        const url = clientURLs.find((each) => each.startsWith("https://"));
        const state = url === undefined ? "unreachable" : await stateAt(parseAddress(url, true), connection, deadline);
        return { role: isLearner ? "learner" : "voter", id: ID.toString(16), name, state };
      }),
    );
    if (!confirmations.some(({ state }) => state === "confirmed")) throwAsUnknownOutcome(error);
    const hasQuorum = isAcknowledged(confirmations, (JSON.parse(json) as SelfReport).witness !== undefined);
    printLine("The voter has closed this command's connection, so only the members were asked for confirmation.");
    return { ...plan, confirmations, hasQuorum };
  }
}

/** Waits until the member rejects this command's certificate. The first to do so shortens the shared `deadline`. */
async function stateAt(address: Address, connection: ConnectionOptions, deadline: { atMs: number }): Promise<string> {
  for (;;) {
    const failure = await probe(address, connection);
    if (failure !== null && isRejectedAsRevoked(failure)) {
      deadline.atMs = Math.min(deadline.atMs, performance.now() + OTHER_REJECTIONS_TIMEOUT_MS);
      return "confirmed";
    }
    if (performance.now() >= deadline.atMs) return failure instanceof NoResponse ? "unreachable" : "unsupported";
    await sleep(POLL_INTERVAL_MS);
  }
}
