/**
 * The part of `quorate cluster certificates` that comes from the certificate registry: what the built-in CA has issued,
 * what is revoked, and whether the user's files are.
 */
import type { Credential } from "@quorate/api/messages";
import { isBuiltInCa, isIssuedByBuiltInCa } from "@quorate/host/pki/local-ca";
import { storedListing } from "@quorate/host/pki/registry-view";
import { nullOnError } from "@quorate/platform";
import { CommandError, UsageError } from "../command/errors.ts";
import { FlagValues } from "../command/flags.ts";
import { type ConnectionOptions, resolveConnection } from "../connection/connection-options.ts";
import { shellQuote } from "../connection/suggested-commands.ts";
import { listingLines, revokedText } from "./credential-table.ts";
import type { CertificateFile, CertificateInventory } from "./expiry-report.ts";
import type { Listing } from "./registry-client.ts";
import { endpointsClient, isRejectedAsRevoked, NoResponse, ownMemberClient, probe } from "./registry-client.ts";
import { isOfLocalCluster, type LocalCa } from "./trust-check.ts";

export interface IssuanceReport {
  /** Null if the cluster has no built-in CA, or no member returned the list. */
  readonly listing: Listing | null;
  /** Says why the list is missing or may be incomplete; otherwise null. */
  readonly caveat: string | null;
  /** One sentence for each revoked file, by the file's name. */
  readonly revokedFiles: ReadonlyMap<string, string>;
}

/**
 * Asks the member on this machine if the scanned cluster is its own, and otherwise the endpoints. `program` is what the
 * user types to run `quorate`.
 */
export async function issuanceReportOf(
  { presentations, files: allFiles }: Pick<CertificateInventory, "presentations" | "files">,
  local: LocalCa | null,
  connection: ConnectionOptions,
  program: string,
): Promise<IssuanceReport> {
  const chains = presentations.map(({ chain }) => chain).filter((chain) => chain.length > 0);
  const isSilent = presentations.every(({ problem }) => problem !== null);
  const isLocal = local !== null && (isSilent || chains.some(([own]) => isOfLocalCluster(own!, local)));
  if (!isLocal && !chains.flat().some(isBuiltInCa)) return { listing: null, caveat: null, revokedFiles: new Map() };
  const files = allFiles.filter(({ chain: [own] }) => isIssuedByBuiltInCa(own!) && !own!.ca);
  const request = { certificates: files.map(({ chain: [own] }) => own!.toString()) };
  const revokedIn = ({ lookedUp }: Listing): Map<string, string> =>
    new Map(
      files.flatMap(({ name }, i) =>
        lookedUp[i]?.state === "revoked" ? [[name, revokedFileText(name, lookedUp[i], program)]] : [],
      ),
    );
  try {
    const listing = await (isLocal ? ownMemberClient(local.directory) : endpointsClient(connection)).list(request);
    const caveat = listing.isCurrent ? null : "The list may lack recent changes: no majority of the voters responded.";
    return { listing, caveat, revokedFiles: revokedIn(listing) };
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
    const isStopped = isLocal && error instanceof NoResponse;
    const stored = isStopped ? nullOnError(() => storedListing(local.directory, request.certificates)) : null;
    if (stored !== null) {
      const caveat = `The list may lack recent changes: ${error.message}.`;
      return { listing: stored, caveat, revokedFiles: revokedIn(stored) };
    }
    const verdicts = await Promise.all(files.map((file) => isRejected(file, connection)));
    const unchecked = files.filter((_, i) => verdicts[i] === null).map(({ name }) => name);
    const more = unchecked.length === 0 ? "" : ` Not checked for revocation: ${[...new Set(unchecked)].join(", ")}.`;
    const revoked = files.filter((_, i) => verdicts[i] === true);
    return {
      listing: null,
      caveat: `What was issued and revoked is not listed: ${error.message}.${more}`,
      revokedFiles: new Map(revoked.map(({ name }) => [name, `${name} is revoked: the members reject it.`])),
    };
  }
}

/** Says that a file is revoked, and how to replace it. */
export function revokedFileText(path: string, credential: Credential, program: string): string {
  const command = `${program} cluster client ${shellQuote(credential.name)}`;
  const advice =
    credential.kind === "client" ? ` For a new one, delete it and run on a voter's machine:  ${command}` : "";
  return `${path} was ${revokedText(credential)}.${advice}`;
}

/** Connects with a client file. Resolves with true if a member rejects it as revoked, and with null if none responds. */
async function isRejected(file: CertificateFile, { addresses }: ConnectionOptions): Promise<boolean | null> {
  if (!file.isClientFile) return null;
  try {
    const own = await resolveConnection(FlagValues.of({ "client-file": file.name }));
    const failures = await Promise.all(addresses.filter(({ isTls }) => isTls).map((each) => probe(each, own)));
    if (failures.some((each) => each !== null && isRejectedAsRevoked(each))) return true;
    return failures.every((each) => each instanceof NoResponse) ? null : false;
  } catch (error) {
    // The file has expired, or is a pipe that was read already.
    if (error instanceof UsageError) return null;
    throw error;
  }
}

/** Returns the paragraph that precedes the expiry report, with an empty line after it; no line if there is nothing to say. */
export function issuanceLines({ listing, caveat }: IssuanceReport): string[] {
  const lines = (listing === null ? [] : listingLines(listing)).concat(caveat ?? []);
  return lines.length === 0 ? [] : [...lines, ""];
}

/** Returns the fields for `--write-out json`. The lists are null if they are unavailable. */
export function issuanceJson({ listing, caveat }: IssuanceReport): object {
  const time = (ms: number): string | null => (ms === 0 ? null : new Date(ms).toISOString());
  return {
    issued:
      listing?.credentials.map(({ issuedAtMs, expiresAtMs, revokedAtMs, ...rest }) => ({
        ...rest,
        issuedAt: time(issuedAtMs),
        expiresAt: time(expiresAtMs),
        revokedAt: time(revokedAtMs),
      })) ?? null,
    revocations:
      listing?.revocations.map(({ revokedAtMs, ...rest }) => ({ ...rest, revokedAt: time(revokedAtMs) })) ?? null,
    issuedCaveat: caveat,
  };
}
