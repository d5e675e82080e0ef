/**
 * Implements `quorate cluster certificates --renew`. It runs on a voter's machine, in a cluster that uses Quorate's
 * built-in CA. Each member issues its own new certificate, without closing connections. The command itself signs the
 * renewed client files (kubeconfig-like credentials files). Both operations are safe to repeat.
 */

import { setTimeout as sleep } from "node:timers/promises";
import { ClientFileSource } from "@quorate/client/client-file";
import { expiresSoon } from "@quorate/health";
import { requestRenewal } from "@quorate/host/pki/certificate-inspection";
import { caCertificates, fromMsOf, signingCertificate, untilMsOf } from "@quorate/host/pki/local-ca";
import { mayBeForged, storedListing } from "@quorate/host/pki/registry-view";
import { confirmPlan } from "../command/confirmation.ts";
import { CommandError, throwAsFailure } from "../command/errors.ts";
import type { FlagValues } from "../command/flags.ts";
import { printLine, stepLines } from "../command/lines.ts";
import { STATUS_TIMEOUTS } from "../connection/connection-options.ts";
import { onVoter, voterEndpoints } from "../connection/member-on-this-host.ts";
import { ownCommand } from "../connection/suggested-commands.ts";
import { fetchCertificates } from "./certificate-scan.ts";
import { clientFileRequestOf, newClientFile, replaceFile } from "./client-credentials-file.ts";
import { adviceFor, type PresentedCertificates, renewerOf, UPGRADE_ADVICE } from "./expiry-report.ts";
import { revokedFileText } from "./issuance-report.ts";
import { isOfLocalCluster, type LocalCa } from "./trust-check.ts";

/**
 * The timeout for a member's certificate renewal. It allows for a member whose certificate has already expired. Such a
 * member first renews the certificate automatically, which takes 5 seconds, and cannot exchange peer requests until
 * then.
 */
const RENEWAL_TIMEOUT_MS = 20_000;
const POLL_INTERVAL_MS = 250;

/**
 * Makes all reachable voters renew their certificates. Resolves with false for --dry-run. Rejects with
 * {@link CommandError} or UsageError.
 */
export async function renewMembers(
  presentations: readonly PresentedCertificates[],
  values: FlagValues,
): Promise<boolean> {
  const namesOf = (those: readonly PresentedCertificates[]): string[] => [
    ...new Set(those.map(({ member }) => member)),
  ];
  const ours = presentations.filter((presented) => renewerOf(presented) === "member");
  const instead = (["operator", "auto-tls"] as const).flatMap((renewer) => {
    const names = namesOf(presentations.filter((presented) => renewerOf(presented) === renewer));
    return names.length === 0 ? [] : [adviceFor(renewer, names, ownCommand())];
  });
  if (ours.length === 0) {
    const silent = presentations.find(({ problem }) => problem !== null);
    if (instead.length > 0)
      throw new CommandError(["these certificates are your own, so only you can renew them.", ...instead]);
    if (silent === undefined) throw new CommandError("this cluster has no certificates");
    throw new CommandError(
      `no member presents a certificate (${silent.url}: ${silent.problem}); one that starts renews its own if that is due`,
    );
  }
  const local = localSigner(values);
  const { directory } = local;
  const foreign = ours.find(({ chain }) => !isOfLocalCluster(chain[0]!, local));
  if (foreign !== undefined)
    throw new CommandError(`${foreign.url} is of another cluster than the member in ${directory}`);
  const early = ours.filter(({ chain }) => chain.slice(1).some((ca) => fromMsOf(ca) > Date.now()));
  if (early.length > 0) {
    const cause = "the CA certificate is not yet valid by this machine's clock";
    throw new CommandError([`${cause}.`, `${namesOf(early).join(", ")}: ${UPGRADE_ADVICE}`]);
  }

  const names = namesOf(ours.filter(({ presentedTo, isLearner }) => presentedTo === "members" && !isLearner));
  if (names.length === 0) throw new CommandError("no voter answers at its peer URL, where it would be told to renew");
  printLine(
    stepLines(names.map((name) => `${name} issues itself a new certificate; wait until it presents that certificate`)),
  );
  printLine("No member restarts, and no connection is closed.");
  const left = namesOf(presentations).filter((name) => !names.includes(name));
  if (left.length > 0) printLine(`Left out, because only voters that answer can renew: ${left.join(", ")}`);
  for (const advice of instead) printLine(`Not renewed here: ${advice}`);
  if (!(await confirmPlan(values))) return false;
  const outcomes = names.map(async (name) => {
    const before = ours.filter(({ member }) => member === name);
    const problem = await renew(before, directory);
    return problem === null ? [] : [`${name} has not renewed its certificate: ${problem}`];
  });
  const failures = (await Promise.all(outcomes)).flat();
  if (failures.length > 0) throw new CommandError(failures);
  return true;
}

/**
 * Makes one member renew its certificate. `before` holds the certificates that the member presented at each of its
 * URLs. Resolves with null once the member presents a new certificate at every URL, or else with the reason why it does
 * not.
 */
async function renew(before: readonly PresentedCertificates[], directory: string): Promise<string | null> {
  const peerUrls = before.filter(({ presentedTo }) => presentedTo === "members").map(({ url }) => url);
  const isNew = ({ chain: [own] }: PresentedCertificates, i: number): boolean =>
    own !== undefined &&
    fromMsOf(own) <= Date.now() &&
    !own.raw.equals(before[i]!.chain[0]!.raw) &&
    !expiresSoon(untilMsOf(own), Date.now());
  const deadlineMs = performance.now() + RENEWAL_TIMEOUT_MS;
  let problem: string | null = "it was not asked";
  while (performance.now() < deadlineMs) {
    if (problem !== null)
      problem = await requestRenewal(directory, peerUrls, STATUS_TIMEOUTS.timeoutMs).catch(
        ({ message }: Error) => message,
      );
    await sleep(POLL_INTERVAL_MS);
    if (!(await Promise.all(before.map(fetchCertificates))).every(isNew)) continue;
    printLine(`... ${before[0]!.member} presents its new certificate`);
    return null;
  }
  return problem ?? "it presents no new certificate; check its clock";
}

/**
 * Reissues the client files (kubeconfig-like credentials files). `days` defaults to each file's original validity
 * period. Resolves with false for --dry-run. Rejects with {@link CommandError} or UsageError.
 */
export async function renewFiles(
  paths: readonly string[],
  days: number | undefined,
  values: FlagValues,
): Promise<boolean> {
  const sources = paths.map((path) => new ClientFileSource(path));
  const local = localSigner(values);
  const { directory } = local;
  // Check that the cluster's CA has signed each file's certificate. Renewal copies the user name from the file, so a
  // forged file could otherwise obtain a certificate for any user.
  const foreign = sources.find(({ file }) => !isOfLocalCluster(file.certificate, local));
  if (foreign !== undefined) {
    const instead = `"${ownCommand()} cluster client NAME" writes a file for this one`;
    throw new CommandError(`${foreign.path} is of another cluster than the member in ${directory}: ${instead}`);
  }
  refuseRevoked(sources, directory);
  const { endpoints } = await voterEndpoints(directory, values).catch(throwAsFailure);
  const requests = sources.map(({ path, file }) => {
    const before = clientFileRequestOf(file);
    return { path: path!, name: before.name, days: days ?? before.days, endpoints, were: file.endpoints };
  });
  const steps = requests.map(({ path, name, days, were }) => {
    const change =
      were.toSorted().join() === endpoints.join()
        ? ""
        : `, and the addresses ${endpoints.join()} instead of ${were.join()}`;
    return `reissue ${path}: a key and a certificate for ${name}, valid for ${days} days${change}`;
  });
  printLine([...stepLines(steps), "Copies of the old files stay valid until they expire or are revoked."]);
  for (const { path } of sources.filter(({ file }) => mayBeForged(directory, file.certificate))) {
    printLine(
      `Warning: the cluster has no record of ${path} from before the CA was rotated. An earlier release may have issued it, or someone ` +
        "who has the old CA key. Go on only if you know where it comes from.",
    );
  }
  if (!(await confirmPlan(values))) return false;
  for (const request of requests) {
    try {
      await replaceFile(request.path, newClientFile(directory, request));
    } catch (error) {
      throw new CommandError(`${request.path} stays as it was: ${(error as Error).message}`, { cause: error });
    }
    printLine(`... ${request.path} is renewed`);
  }
  return true;
}

/** Throws {@link CommandError} if a file is revoked or dropped, because renewing it would let its holder back in. */
function refuseRevoked(sources: readonly ClientFileSource[], directory: string): void {
  try {
    const certificates = sources.map(({ file }) => file.certificate.toString());
    const { lookedUp } = storedListing(directory, certificates);
    const [dropped, revoked] = ["retired", "revoked"].map((state) =>
      lookedUp.findIndex((each) => each.state === state),
    ) as [number, number];
    if (dropped < 0 && revoked < 0) return;
    const why =
      dropped >= 0
        ? `${sources[dropped]!.path} is of an old CA, whose clients are dropped; "${ownCommand()} cluster client NAME" writes a new file`
        : revokedFileText(sources[revoked]!.path!, lookedUp[revoked]!, ownCommand());
    throw new CommandError(`nothing is renewed: ${why}`);
  } catch (error) {
    throwAsFailure(error as Error);
  }
}

function localSigner(values: FlagValues): LocalCa {
  return onVoter("certificates are renewed", values, (directory) => ({
    directory,
    certificates: [signingCertificate(directory), ...caCertificates(directory)],
  }));
}
