/**
 * Builds the report of `quorate cluster certificates`: a table of expiry dates, a verdict, and advice for each
 * certificate that is invalid or expires soon.
 */

import type { X509Certificate } from "node:crypto";
import { expiresSoon, remainingText } from "@quorate/health";
import { fromMsOf, isBuiltInCa, isSignedBy, issuingCasOf, untilMsOf } from "@quorate/host/pki/local-ca";
import { utcTimeText } from "@quorate/platform/formats";
import { shellQuote } from "../connection/suggested-commands.ts";
import { alignedLines } from "../session/output-format.ts";
import { DAY_MS } from "./client-credentials-file.ts";

/** The certificates that a member presents in the TLS handshake at one of its URLs. */
export interface PresentedCertificates {
  readonly member: string;
  readonly isLearner: boolean;
  readonly presentedTo: "clients" | "members";
  readonly url: string;
  /**
   * The member's certificate, followed by the CA certificates that it sends. Empty without TLS, or if `problem` is set.
   */
  readonly chain: readonly X509Certificate[];
  readonly problem: string | null;
}

export interface CertificateScan {
  readonly presentations: readonly PresentedCertificates[];
  /** Why the member list could not be obtained; null if the list was obtained. */
  readonly memberListError: string | null;
}

/** A certificate file or client file that the user has named. */
export interface CertificateFile {
  readonly name: string;
  readonly isClientFile: boolean;
  /**
   * True if the file is a positional FILE argument, not a credential from a flag or environment variable. Default
   * false.
   */
  readonly isArgument?: boolean;
  /** The file's leaf certificate, followed by its other certificates. */
  readonly chain: readonly X509Certificate[];
}

export interface CertificateInventory extends CertificateScan {
  readonly files: readonly CertificateFile[];
  /**
   * The CA certificates that the user trusts. The report shows only the CAs that have issued one of the report's
   * certificates.
   */
  readonly trusted: readonly X509Certificate[];
  readonly trust: Trust;
  /** One sentence for each revoked file, by the file's name. Default: none is revoked. */
  readonly revokedFiles?: ReadonlyMap<string, string>;
}

/** The result of checking that the files and the members share a CA (trust-check.ts). */
export interface Trust {
  /** One sentence for each failed check. */
  readonly problems: readonly string[];
  /** Informational sentences, such as what could not be checked. */
  readonly notes: readonly string[];
  /** The names of the files that belong to another cluster. */
  readonly foreign: readonly string[];
}

/** Who is responsible for renewing a certificate. */
export type Renewer = "member" | "auto-tls" | "operator" | "client-file" | "holder" | "authority" | "nobody";

/** For each renewer, its cell in the table, and the advice that follows the names of its rows. */
const RENEWERS: Readonly<Record<Renewer, readonly [cell: string, advice: string]>> = {
  member: [
    "the member itself",
    "a voter renews its own within seconds, unless its clock is wrong or its log says why it cannot.",
  ],
  "auto-tls": [
    "you; it signs itself",
    "with --auto-tls or --peer-auto-tls, delete fixtures/ in the data directory and restart, one member after the other. " +
      "Otherwise put new files in place of --cert-file and --peer-cert-file. Every client or peer that trusts the old certificate needs the new one.",
  ],
  operator: [
    "you",
    "have your CA sign new certificates for the same names and addresses. On each machine, put them in place of " +
      "the files that --cert-file (shown to clients) and --peer-cert-file (shown to members) name, and new keys in place of " +
      "--key-file and --peer-key-file. Quorate and etcd read them without a restart.",
  ],
  "client-file": ["you, with --renew", ""],
  holder: ["you", "have its CA sign a new certificate with the same common name, and give that to the client."],
  authority: [
    "you",
    "make a new certificate with the same name and key, and put it in place of the old one wherever that is trusted " +
      "(--trusted-ca-file, --peer-trusted-ca-file, clients' --cacert) or sent along. etcd needs a restart to trust it.",
  ],
  nobody: ["", ""],
};

interface Row {
  readonly name: string;
  readonly presentedTo: string;
  /** The expiry time, in Unix milliseconds. Null if there is no certificate; `remark` then gives the reason. */
  readonly untilMs: number | null;
  /** The start of the validity period, if that is in the future; otherwise undefined. */
  readonly fromMs?: number | undefined;
  readonly renewer: Renewer;
  readonly remark?: string;
}

export function renewerOf({ chain }: Pick<PresentedCertificates, "chain">): Renewer {
  const [own] = chain;
  if (own === undefined) return "nobody";
  if (chain.some(isBuiltInCa)) return "member";
  return isSignedBy(own, own) ? "auto-tls" : "operator";
}

/**
 * Returns the report's lines. `program` is what the user types to run `quorate`. `isHealthy` is true if all certificates
 * were retrieved, share a CA and are valid, and none expires soon.
 * `json` holds the table and the verdict for `--write-out json`.
 */
export function reportOn(
  seen: CertificateInventory,
  nowMs: number,
  program: string,
): { readonly lines: string[]; readonly isHealthy: boolean; readonly json: object } {
  const rows = rowsOf(seen, nowMs);
  const dated = rows.filter((row): row is Row & { untilMs: number } => row.untilMs !== null);
  const expiring = dated.filter(({ untilMs }) => expiresSoon(untilMs, nowMs));
  const expiredCount = expiring.filter(({ untilMs }) => untilMs <= nowMs).length;
  const counted = (count: number, one: string, several: string): string[] =>
    count === 0 ? [] : [count === 1 ? `1 certificate ${one}.` : `${count} certificates ${several}.`];
  const problems = [
    ...seen.trust.problems,
    ...(seen.revokedFiles?.values() ?? []),
    ...aboutNotYetValid(rows, nowMs, program),
    ...counted(expiredCount, "has expired", "have expired"),
    ...counted(expiring.length - expiredCount, "expires soon", "expire soon"),
    ...namesByRenewer(expiring).map(([renewer, names]) => adviceFor(renewer, names, program)),
    ...seen.presentations
      .filter(({ problem }) => problem !== null)
      .map(({ url, problem }) => `No certificate was received from ${url}: ${problem}.`),
    ...(seen.memberListError === null ? [] : [`${UNLISTED} (${seen.memberListError}). ${UNLISTED_ADVICE}`]),
  ];
  const firstMs = Math.min(...dated.map(({ untilMs }) => untilMs));
  const healthyText =
    dated.length === 0
      ? "This cluster has no certificates."
      : `All are valid; the first expires ${remainingText(firstMs, nowMs)}.`;
  const isHealthy = problems.length === 0;
  const lines = [...tableOf(rows, nowMs), "", ...(isHealthy ? [healthyText] : problems), ...seen.trust.notes];
  return { lines, isHealthy, json: { isHealthy, problems, notes: seen.trust.notes, certificates: rows.map(jsonOf) } };
}

function namesByRenewer(rows: readonly Row[]): [Renewer, string[]][] {
  const namesOf = (renewer: Renewer) => new Set(rows.flatMap((row) => (row.renewer === renewer ? row.name : [])));
  return [...new Set(rows.map(({ renewer }) => renewer))].map((renewer) => [renewer, [...namesOf(renewer)]]);
}

function jsonOf({ name, presentedTo, untilMs, remark = "" }: Row): object {
  return { name, shownTo: presentedTo, expiresAt: untilMs === null ? null : new Date(untilMs).toISOString(), remark };
}

function aboutNotYetValid(rows: readonly Row[], nowMs: number, program: string): string[] {
  const early = rows.filter(({ fromMs }) => fromMs !== undefined);
  if (early.length === 0) return [];
  const count = early.length === 1 ? "1 certificate is" : `${early.length} certificates are`;
  const until = utcTimeText(Math.max(...early.map(({ fromMs }) => fromMs!)));
  const advice = namesByRenewer(early).map(([renewer, names]) => {
    if (renewer === "member") return `${names.join(", ")}: ${UPGRADE_ADVICE}`;
    if (renewer !== "nobody") return adviceFor(renewer, names, program);
    const files = `"${program} cluster certificates --renew FILE" puts it into a client file`;
    return `${names.join(", ")}: voters of this release reissue it with the same key, as authority/authority.pem in their data directory; ${files}.`;
  });
  const cause = `If it is ${utcTimeText(nowMs)} now, a clock was ahead when it issued ${early.length === 1 ? "it" : "them"}`;
  return [`${count} not valid until ${until}. ${cause}; otherwise set this machine's clock.`, ...advice];
}

/** The advice for members whose certificate, or whose built-in CA's certificate, is not yet valid. */
export const UPGRADE_ADVICE =
  "restart each with this release, the voters first. It then issues certificates that are valid whatever its clock says.";

const UNLISTED = "Other members and the peer ports were not checked, because no endpoint returned the member list";
const UNLISTED_ADVICE = "Give all with --endpoints, or --cacert, --cert and --key that let you in.";

/** Returns the renewal instructions for certificates with this `renewer`. `names` are the names of their table rows. */
export function adviceFor(renewer: Renewer, names: readonly string[], program: string): string {
  if (renewer === "client-file")
    return `On the machine of a voter:  ${program} cluster certificates --renew ${names.map(shellQuote).join(" ")}`;
  return renewer === "nobody" ? "" : `${names.join(", ")}: ${RENEWERS[renewer][1]}`;
}

function rowsOf({ presentations, files, trusted, trust, revokedFiles }: CertificateInventory, nowMs: number): Row[] {
  const datesOf = (own: X509Certificate, ...cas: readonly X509Certificate[]): Pick<Row, "fromMs" | "untilMs"> => {
    const fromMs = Math.max(...[own, ...cas].map(fromMsOf));
    return { untilMs: untilMsOf(own), fromMs: fromMs > nowMs ? fromMs : undefined };
  };
  // Returns the validity dates of a chain's leaf certificate. If the built-in CA has signed the leaf, the leaf counts
  // as not yet valid until the CA's certificate in the chain is valid too, because the two certificates are renewed
  // together.
  const withBuiltInCa = ([own, ...others]: readonly X509Certificate[]): Pick<Row, "fromMs" | "untilMs"> =>
    datesOf(own!, ...others.filter((each) => isBuiltInCa(each) && isSignedBy(own!, each)));
  const ofMembers = presentations.map(({ member, presentedTo, chain, problem }): Row => {
    const [own] = chain;
    const row = { name: member, presentedTo, renewer: renewerOf({ chain }) };
    return own === undefined
      ? { ...row, untilMs: null, remark: problem === null ? "no TLS" : "unknown" }
      : { ...row, ...withBuiltInCa(chain) };
  });
  const ofFiles = files.map(({ name, isClientFile, chain }): Row => {
    if (trust.foreign.includes(name))
      return { name, presentedTo: "", untilMs: null, renewer: "nobody", remark: "another cluster's" };
    if (revokedFiles?.has(name)) return { name, presentedTo: "", untilMs: null, renewer: "nobody", remark: "revoked" };
    if (isBuiltInCa(chain[0]!)) return { name, presentedTo: "", renewer: "nobody", ...datesOf(chain[0]!) };
    const renewer = chain[0]!.ca
      ? "authority"
      : isClientFile && renewerOf({ chain }) === "member"
        ? "client-file"
        : "holder";
    return { name, presentedTo: renewer === "authority" ? "" : "members", renewer, ...withBuiltInCa(chain) };
  });
  const ours = files.filter(({ name }) => !trust.foreign.includes(name));
  const issuingCas = issuingCasOf([...presentations, ...ours], trusted, nowMs);
  // The user's copy of the built-in CA's certificate may be older than the copy that the members present.
  const copies = trusted.filter(
    (each) => isBuiltInCa(each) && issuingCas.some(({ publicKey }) => publicKey.equals(each.publicKey)),
  );
  const caRows = [...issuingCas, ...copies].map((each): Row => {
    const name = `CA ${JSON.stringify(/^CN=(.*)$/m.exec(each.subject)?.[1] ?? each.subject ?? "")}`;
    return { name, presentedTo: "", ...datesOf(each), renewer: isBuiltInCa(each) ? "nobody" : "authority" };
  });
  // Removes duplicate rows: a member with several URLs usually presents the same certificate at all of them.
  return [...new Map([...ofMembers, ...ofFiles, ...caRows].map((row) => [JSON.stringify(row), row])).values()];
}

/** The expiry year that marks a certificate as never expiring (RFC 5280, section 4.1.2.5). */
const NO_EXPIRY_YEAR = "9999";

function tableOf(rows: readonly Row[], nowMs: number): string[] {
  const cells = rows.map(({ name, presentedTo, fromMs, untilMs, renewer, remark = "" }) => {
    if (untilMs === null) return [name, presentedTo, remark, "", ""];
    const until = utcTimeText(untilMs);
    const isEndless = until.startsWith(NO_EXPIRY_YEAR);
    const shown = isEndless ? "no expiry" : until;
    if (fromMs !== undefined) return [name, presentedTo, shown, "not yet valid", RENEWERS[renewer][0]];
    const daysLeft = untilMs <= nowMs ? "expired" : String(Math.floor((untilMs - nowMs) / DAY_MS));
    return [name, presentedTo, shown, ...(isEndless ? ["", ""] : [daysLeft, RENEWERS[renewer][0]])];
  });
  return alignedLines([["CERTIFICATE OF", "SHOWN TO", "UNTIL", "DAYS LEFT", "RENEWED BY"], ...cells]);
}
