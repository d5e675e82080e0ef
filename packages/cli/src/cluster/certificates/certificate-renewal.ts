/**
 * `quorate cluster certificates --renew`, on the machine of a voter of a cluster with its own authority. Each member makes its new
 * certificate itself, and no connection ends for that; client files are signed here. Either may be repeated at any time.
 */
import type { X509Certificate } from "node:crypto";
import type { ClientFileSource } from "@quorate/client/client-file";
import { endsSoon } from "@quorate/health";
import { signingCertificate } from "@quorate/server/authority";
import { askToRenew } from "@quorate/server/certificates";
import { asRefusal, isToBeDone, pause, Refusal, say, stepsText } from "../confirmation-prompt.ts";
import { ASKING } from "../connection/connection-options.ts";
import { directoryHere, endpointsHere } from "../connection/member-on-this-host.ts";
import type { OptionValues } from "../option-parser.ts";
import { ownCommand } from "../suggested-commands.ts";
import { lookAt } from "./certificate-scan.ts";
import { newClientFile, orderOf, replaceFile } from "./client-credentials-file.ts";
import { adviceFor, fromMsOf, isSignedBy, renewerOf, type Sight, UPGRADE_ADVICE, untilMsOf } from "./expiry-report.ts";

/** A member whose certificate has ended is not asked, nor can it ask, before it has renewed that by itself, which takes 5 seconds. */
const RENEWAL_MS = 20_000;
const AGAIN_MS = 250;

/** Resolves with false for --dry-run. Rejects with {@link Refusal} or UsageError. */
export async function renewMembers(sights: readonly Sight[], values: OptionValues): Promise<boolean> {
  const namesOf = (those: readonly Sight[]): string[] => [...new Set(those.map(({ member }) => member))];
  const ours = sights.filter((sight) => renewerOf(sight) === "member");
  const instead = (["operator", "auto-tls"] as const).flatMap((renewer) => {
    const names = namesOf(sights.filter((sight) => renewerOf(sight) === renewer));
    return names.length === 0 ? [] : [adviceFor(renewer, names, ownCommand())];
  });
  if (ours.length === 0) {
    const silent = sights.find(({ problem }) => problem !== null);
    if (instead.length > 0)
      throw new Refusal(["these certificates are your own, so only you can renew them.", ...instead].join("\n"));
    if (silent === undefined) throw new Refusal("this cluster has no certificates");
    throw new Refusal(
      `no member shows a certificate (${silent.url}: ${silent.problem}); one that starts renews its own if that is due`,
    );
  }
  const { directory, authority } = signerHere(values);
  const foreign = ours.find(({ shown }) => !isSignedBy(shown[0]!, authority));
  if (foreign !== undefined) throw new Refusal(`${foreign.url} is of another cluster than the member in ${directory}`);
  const early = ours.filter(({ shown }) => shown.slice(1).some((ca) => fromMsOf(ca) > Date.now()));
  if (early.length > 0) {
    const cause =
      "the CA certificate is not yet valid by this machine's clock, and an earlier release cannot reissue it";
    throw new Refusal(`${cause}.\n${namesOf(early).join(", ")}: ${UPGRADE_ADVICE}`);
  }

  const names = namesOf(ours.filter(({ shownTo, isLearner }) => shownTo === "members" && !isLearner));
  if (names.length === 0) throw new Refusal("no voter answers at its peer URL, where it would be told to renew");
  say(stepsText(names.map((name) => `${name} makes a new certificate; wait until it shows that`)));
  say("No member restarts, and no connection ends.");
  const left = namesOf(sights).filter((name) => !names.includes(name));
  if (left.length > 0) say(`Left out, because only voters that answer can renew: ${left.join(", ")}`);
  for (const advice of instead) say(`Not renewed here: ${advice}`);
  if (!(await isToBeDone(values))) return false;
  const problems = await Promise.all(
    names.map((name) =>
      renew(
        ours.filter(({ member }) => member === name),
        directory,
      ),
    ),
  );
  const failures = names.flatMap((name, i) =>
    problems[i] === null ? [] : [`${name} has not renewed its certificate: ${problems[i]}`],
  );
  if (failures.length > 0) throw new Refusal(failures.join("\n"));
  return true;
}

/** `before`: what one member has shown. Resolves with null when it shows a fresh certificate everywhere, or with why it does not. */
async function renew(before: readonly Sight[], directory: string): Promise<string | null> {
  const peerUrls = before.filter(({ shownTo }) => shownTo === "members").map(({ url }) => url);
  const isNew = ({ shown: [own] }: Sight, i: number): boolean =>
    own !== undefined &&
    fromMsOf(own) <= Date.now() &&
    !own.raw.equals(before[i]!.shown[0]!.raw) &&
    !endsSoon(untilMsOf(own), Date.now());
  const endMs = performance.now() + RENEWAL_MS;
  let problem: string | null = "it was not asked";
  while (performance.now() < endMs) {
    if (problem !== null)
      problem = await askToRenew(directory, peerUrls, ASKING.limitMs).catch(({ message }: Error) => message);
    await pause(AGAIN_MS);
    if (!(await Promise.all(before.map(lookAt))).every(isNew)) continue;
    say(`... ${before[0]!.member} shows its new certificate`);
    return null;
  }
  return problem ?? "it shows no fresh one; is its clock right?";
}

/** `days`: default, as many as each had. Resolves with false for --dry-run. Rejects with {@link Refusal} or UsageError. */
export async function renewFiles(
  sources: readonly ClientFileSource[],
  days: number | undefined,
  values: OptionValues,
): Promise<boolean> {
  const { directory, authority } = signerHere(values);
  // Otherwise anybody's file could say under which name it is to be let in.
  const foreign = sources.find(({ file }) => !isSignedBy(file.certificate, authority));
  if (foreign !== undefined) {
    const instead = `"${ownCommand()} cluster client NAME" writes a file for this one`;
    throw new Refusal(`${foreign.path} is of another cluster than the member in ${directory}: ${instead}`);
  }
  const endpoints = await endpointsHere(directory, values).catch(asRefusal);
  const orders = sources.map(({ path, file }) => {
    const before = orderOf(file);
    return { path: path!, name: before.name, days: days ?? before.days, endpoints, were: file.endpoints };
  });
  const steps = orders.map(({ path, name, days, were }) => {
    const change =
      were.toSorted().join() === endpoints.join()
        ? ""
        : `, and the addresses ${endpoints.join()} instead of ${were.join()}`;
    return `write ${path} anew: a key and a certificate for ${name}, good for ${days} days${change}`;
  });
  say(`${stepsText(steps)}\nCopies of the old files stay good until they end.`);
  if (!(await isToBeDone(values))) return false;
  for (const order of orders) {
    try {
      replaceFile(order.path, newClientFile(directory, order));
    } catch (error) {
      throw new Refusal(`${order.path} stays as it was: ${(error as Error).message}`, { cause: error });
    }
    say(`... ${order.path} is renewed`);
  }
  return true;
}

function signerHere(values: OptionValues): { readonly directory: string; readonly authority: X509Certificate } {
  try {
    const directory = directoryHere(values);
    return { directory, authority: signingCertificate(directory) };
  } catch (error) {
    throw new Refusal(`certificates are renewed on the machine of a voter: ${(error as Error).message}`, {
      cause: error,
    });
  }
}
