/**
 * Checks that the user's certificate files and the members belong to the same CA, for `quorate cluster certificates`.
 * The dates are checked in expiry-report.ts.
 *
 * A member that uses Quorate's built-in CA sends the CA's certificate in every handshake, and trusts no other CA. A
 * file can be verified against that certificate. A member with operator-supplied certificates does not reveal which CA
 * it trusts for clients. In that case the report notes that the file could not be verified.
 */
import type { X509Certificate } from "node:crypto";
import { rejectionApartFromDates } from "@quorate/host/pki/certificate-inspection";
import {
  fromMsOf,
  isBuiltInCa,
  isIssuedByBuiltInCa,
  isOfEarlierRelease,
  isSignedBy,
  issuingCasOf,
} from "@quorate/host/pki/local-ca";
import { shellQuote } from "../connection/suggested-commands.ts";
import type { CertificateFile, CertificateInventory, Trust } from "./expiry-report.ts";

/** The built-in CA of the member on this machine. */
export interface LocalCa {
  readonly directory: string;
  /** The issuing CA, and then those that a rotation has replaced or is introducing. */
  readonly certificates: readonly X509Certificate[];
}

/** True if a current or earlier CA of this machine's cluster has signed the certificate. */
export function isOfLocalCluster(own: X509Certificate, { certificates }: LocalCa): boolean {
  return certificates.some((ca) => isSignedBy(own, ca));
}

/**
 * True if the file's certificate was issued by the built-in CA of another Quorate cluster. `local` is the CA of the
 * member on this machine.
 */
export function isOfAnotherCluster({ chain: [own] }: CertificateFile, local: LocalCa | null): boolean {
  return local !== null && isIssuedByBuiltInCa(own!) && !isOfLocalCluster(own!, local);
}

/**
 * Checks that the user's certificate files and the members share a CA. `local` is the built-in CA of this machine's
 * member. Files given as arguments must have been issued by `local`, even if the members present another CA. `program`
 * is what the user types to run `quorate`.
 */
export function trustOf(seen: Omit<CertificateInventory, "trust">, local: LocalCa | null, program: string): Trust {
  // After a rotation, a member's chain also has the earlier CAs, which have cross-signed the issuing one.
  const chains = seen.presentations.flatMap(({ chain }) => (builtInCaOf(chain) === undefined ? [] : [chain.slice(1)]));
  const cas = chains.flat().filter(isBuiltInCa);
  const [problems, notes, foreign] = [new Set<string>(), new Set<string>(), new Set<string>()];
  const isInFirstChain = ({ publicKey }: X509Certificate): boolean =>
    chains[0]!.some((ca) => ca.publicKey.equals(publicKey));
  if (!chains.every((chain) => chain.some(isInFirstChain))) {
    const each = seen.presentations.flatMap(({ url, chain }) =>
      builtInCaOf(chain) ? `${url} of ${issuerOf(chain[0]!)}` : [],
    );
    problems.add(`These URLs do not all belong to one cluster: ${each.join(", ")}.`);
  }
  for (const file of seen.files) {
    const { name, isClientFile, chain } = file;
    const own = chain[0]!;
    const isBuiltIn = isIssuedByBuiltInCa(own) || (isClientFile && showsBuiltInCaToClients(seen));
    const instead = `On the machine of a voter, "${program} cluster client NAME" writes a client file for this cluster.`;
    if (file.isArgument === true && isOfAnotherCluster(file, local)) {
      foreign.add(name);
      const check = isClientFile ? ` To check it against its own cluster, give --client-file ${shellQuote(name)}.` : "";
      problems.add(`${name} is of another cluster than the member in ${local!.directory}. ${instead}${check}`);
    } else if (isBuiltIn && cas.length === 0) {
      problems.add(`${name} could not be verified: no member presents a certificate of its CA, ${issuerOf(own)}.`);
    } else if (isBuiltIn && !cas.some((ca) => isSignedBy(own, ca))) {
      foreign.add(name);
      const signers = `it is not signed by this cluster's CA, ${issuerOf(cas[0]!)}, and names ${issuerOf(own)}`;
      problems.add(`${name} is of another cluster: ${signers}. ${instead}`);
    } else if (isBuiltIn && !own.ca && !chains.some(([issuer]) => isSignedBy(own, issuer!))) {
      // A revoked file cannot be renewed, and gets advice of its own.
      if (seen.revokedFiles?.has(name)) continue;
      const renew = isClientFile
        ? `Until then, on the machine of a voter, "${program} cluster certificates --renew ${shellQuote(name)}" moves it to the new CA.`
        : instead;
      problems.add(
        `${name} is of a CA that has been rotated, and is rejected once the old clients are dropped. ${renew}`,
      );
    } else {
      const problem = isClientFile ? clientFileProblem(file, seen, isBuiltIn ? cas : null) : null;
      if (problem !== null) problems.add(problem);
      else if (!isBuiltIn && !sharesCaWithMembers(file, seen)) {
        notes.add(`Only the dates of ${name} were checked: no member's certificate is known to be of the same CA.`);
      }
    }
  }
  const outdated = seen.presentations.filter(
    ({ chain }) => builtInCaOf(chain) !== undefined && isOfEarlierRelease({ notBeforeMs: fromMsOf(chain[0]!) }),
  );
  if (outdated.length > 0) {
    const names = [...new Set(outdated.map(({ member }) => member))].join(", ");
    notes.add(
      `${names}: strict clients such as Python 3.13 reject certificates of an earlier release. An upgrade renews them.`,
    );
  }
  return { problems: [...problems], notes: [...notes], foreign: [...foreign] };
}

/**
 * Returns why a client with this file could not connect, or null if no problem is known. `cas` are the CAs that the
 * members trust for clients, if known.
 */
function clientFileProblem(
  { name, chain: [own, ...caCertificates] }: CertificateFile,
  { presentations }: Pick<CertificateInventory, "presentations">,
  cas: readonly X509Certificate[] | null,
): string | null {
  const rejection = cas === null ? null : rejectionApartFromDates([own!], cas, "client");
  if (rejection !== null) return `The members reject the certificate in ${name}: ${rejection}.`;
  for (const { presentedTo, chain, url } of presentations) {
    const distrust =
      presentedTo === "clients" && chain.length > 0 && rejectionApartFromDates(chain, caCertificates, "server");
    if (distrust)
      return `A client with ${name} rejects ${url}, because of the CA certificate in that file: ${distrust}.`;
  }
  return null;
}

function builtInCaOf(chain: readonly X509Certificate[]): X509Certificate | undefined {
  return chain.find((each) => isBuiltInCa(each) && isSignedBy(chain[0]!, each));
}

function showsBuiltInCaToClients({ presentations }: Pick<CertificateInventory, "presentations">): boolean {
  return presentations.some(({ presentedTo, chain }) => presentedTo === "clients" && builtInCaOf(chain) !== undefined);
}

function sharesCaWithMembers(
  file: CertificateFile,
  { presentations, trusted }: Pick<CertificateInventory, "presentations" | "trusted">,
): boolean {
  const known = [...trusted, ...file.chain];
  const ofMembers = [...presentations.flatMap(({ chain }) => chain), ...issuingCasOf(presentations, known)];
  const ofFile = [file.chain[0]!, ...issuingCasOf([file], [...known, ...ofMembers])];
  return ofFile.some(({ publicKey }) => ofMembers.some((each) => each.publicKey.equals(publicKey)));
}

function issuerOf({ issuer }: X509Certificate): string {
  return JSON.stringify(/^CN=(.*)$/m.exec(issuer)?.[1] ?? issuer ?? "");
}
