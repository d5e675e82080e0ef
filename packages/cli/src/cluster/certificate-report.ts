/** Makes the table of `quorate cluster certificates` from what was seen, judges it, and says what to do about each that ends. */
import type { X509Certificate } from "node:crypto";
import { endsSoon, remainingText } from "@quorate/health";
import { isOwnAuthority } from "@quorate/server/authority";
import { DAY_MS } from "./client-files.ts";
import { shellWord } from "./own-command.ts";

/** What a member shows at one of its URLs. */
export interface Sight {
  readonly member: string;
  readonly isLearner: boolean;
  readonly shownTo: "clients" | "members";
  readonly url: string;
  /** Its own certificate, and those that it sends along. Empty without TLS, and if there is a `problem`. */
  readonly shown: readonly X509Certificate[];
  readonly problem: string | null;
}

export interface Sights {
  readonly sights: readonly Sight[];
  /** Why it is not known who the members are; null if it is. */
  readonly unlisted: string | null;
}

/** A file that the user has named. */
export interface Held {
  readonly name: string;
  readonly isClientFile: boolean;
  /** Its own certificate, and the others in it. */
  readonly shown: readonly X509Certificate[];
}

export interface Seen extends Sights {
  readonly held: readonly Held[];
  /** The authorities that the user trusts, of which those count that vouch for something. */
  readonly trusted: readonly X509Certificate[];
}

/** By whose hand a certificate is renewed. */
export type Renewer = "member" | "auto-tls" | "operator" | "client-file" | "holder" | "authority" | "nobody";

const RENEWERS: Readonly<Record<Renewer, string>> = {
  member: "the member itself",
  "auto-tls": "you; it signs itself",
  operator: "you",
  "client-file": "you, with --renew",
  holder: "you",
  authority: "you",
  nobody: "",
};

interface Row {
  readonly name: string;
  readonly shownTo: string;
  /** Null: there is no certificate, and `remark` says why. */
  readonly untilMs: number | null;
  readonly renewer: Renewer;
  readonly remark?: string;
}

export function untilMsOf({ validTo }: X509Certificate): number {
  return Date.parse(validTo);
}

export function isSignedBy(certificate: X509Certificate, authority: X509Certificate): boolean {
  return certificate.issuer === authority.subject && certificate.verify(authority.publicKey);
}

export function renewerOf({ shown }: Pick<Sight, "shown">): Renewer {
  const [own] = shown;
  if (own === undefined) return "nobody";
  if (shown.some((each) => isOwnAuthority(each.toString()))) return "member";
  return isSignedBy(own, own) ? "auto-tls" : "operator";
}

/** `program`: what the user types for `quorate`. `isWell`: all certificates were seen, and none ends soon. */
export function reportOn(
  seen: Seen,
  nowMs: number,
  program: string,
): { readonly text: string; readonly isWell: boolean } {
  const rows = rowsOf(seen);
  const dated = rows.filter((row): row is Row & { untilMs: number } => row.untilMs !== null);
  const ending = dated.filter(({ untilMs }) => endsSoon(untilMs, nowMs));
  const endedCount = ending.filter(({ untilMs }) => untilMs <= nowMs).length;
  const counted = (count: number, one: string, several: string): string[] =>
    count === 0 ? [] : [count === 1 ? `1 certificate ${one}.` : `${count} certificates ${several}.`];
  const troubles = [
    ...counted(endedCount, "has ended", "have ended"),
    ...counted(ending.length - endedCount, "ends soon", "end soon"),
    ...[...new Set(ending.map(({ renewer }) => renewer))].map((renewer) => {
      const names = ending.filter((row) => row.renewer === renewer).map(({ name }) => name);
      return adviceFor(renewer, [...new Set(names)], program);
    }),
    ...seen.sights
      .filter(({ problem }) => problem !== null)
      .map(({ url, problem }) => `Nothing was seen at ${url}: ${problem}.`),
    ...(seen.unlisted === null ? [] : [`${UNLISTED} (${seen.unlisted}). ${UNLISTED_ADVICE}`]),
  ];
  const firstMs = Math.min(...dated.map(({ untilMs }) => untilMs));
  const well =
    dated.length === 0
      ? "This cluster has no certificates."
      : `All are good; the first ends ${remainingText(firstMs, nowMs)}.`;
  const lines = troubles.length === 0 ? [well] : troubles;
  return { text: `${tableOf(rows, nowMs)}\n\n${lines.join("\n")}`, isWell: troubles.length === 0 };
}

const UNLISTED = "Other members and the peer ports were not looked at, because no endpoint tells who the members are";
const UNLISTED_ADVICE = "Give all with --endpoints, or --cacert, --cert and --key that let you in.";

/** What has to be done for certificates of one kind. `names`: those of their rows. */
export function adviceFor(renewer: Renewer, names: readonly string[], program: string): string {
  const all = names.join(", ");
  switch (renewer) {
    case "member":
      return `${all}: a voter renews its own within seconds, unless its clock is wrong or its log says why it cannot.`;
    case "client-file":
      return `On the machine of a voter:  ${program} cluster certificates --renew ${names.map(shellWord).join(" ")}`;
    case "operator":
      return (
        `${all}: have your authority sign new certificates for the same names and addresses. On each machine, put them in place of ` +
        "the files that --cert-file (shown to clients) and --peer-cert-file (shown to members) name, and new keys in place of " +
        "--key-file and --peer-key-file. Quorate and etcd read them without a restart."
      );
    case "auto-tls":
      return (
        `${all}: with --auto-tls or --peer-auto-tls, delete fixtures/ in the data directory and restart, one member after the other. ` +
        "Otherwise put new files in place of --cert-file and --peer-cert-file. Whoever trusts the old certificate needs the new one."
      );
    case "holder":
      return `${all}: have its authority sign a new certificate with the same common name, and give that to the client.`;
    case "authority":
      return (
        `${all}: make a new certificate with the same name and key, and put it in place of the old one wherever that is trusted ` +
        "(--trusted-ca-file, --peer-trusted-ca-file, clients' --cacert) or sent along. etcd needs a restart to trust it."
      );
    case "nobody":
      return "";
  }
}

function rowsOf({ sights, held, trusted }: Seen): Row[] {
  const ofMembers = sights.map(({ member, shownTo, shown, problem }): Row => {
    const [own] = shown;
    const row = { name: member, shownTo, renewer: renewerOf({ shown }) };
    return own === undefined
      ? { ...row, untilMs: null, remark: problem === null ? "no TLS" : "unknown" }
      : { ...row, untilMs: untilMsOf(own) };
  });
  const ofFiles = held.map(({ name, isClientFile, shown }): Row => {
    const renewer = shown[0]!.ca
      ? "authority"
      : isClientFile && renewerOf({ shown }) === "member"
        ? "client-file"
        : "holder";
    return { name, shownTo: renewer === "authority" ? "" : "members", untilMs: untilMsOf(shown[0]!), renewer };
  });
  const ofAuthorities = authoritiesOf([...sights, ...held], trusted).map((each): Row => {
    const name = `authority ${JSON.stringify(/^CN=(.*)$/m.exec(each.subject)?.[1] ?? each.subject ?? "")}`;
    return {
      name,
      shownTo: "",
      untilMs: untilMsOf(each),
      renewer: isOwnAuthority(each.toString()) ? "nobody" : "authority",
    };
  });
  // A member with several URLs mostly shows the same at all.
  return [...new Map([...ofMembers, ...ofFiles, ...ofAuthorities].map((row) => [JSON.stringify(row), row])).values()];
}

/** Those that vouch for something that is shown, at any remove. Of an authority that was renewed, the later certificate counts. */
function authoritiesOf(all: readonly Pick<Sight, "shown">[], trusted: readonly X509Certificate[]): X509Certificate[] {
  const found = new Map<string, X509Certificate>();
  for (const { shown } of all) {
    const candidates = [...shown.slice(1), ...trusted].sort((a, b) => untilMsOf(b) - untilMsOf(a));
    for (let each = shown[0]; each !== undefined && !isSignedBy(each, each); ) {
      const signed: X509Certificate = each;
      each = candidates.find((authority) => isSignedBy(signed, authority));
      if (each === undefined || found.has(each.fingerprint256)) break;
      found.set(each.fingerprint256, each);
    }
  }
  return [...found.values()];
}

/** The year by which a certificate says that it does not end (RFC 5280, section 4.1.2.5). */
const NO_END = "9999";

function tableOf(rows: readonly Row[], nowMs: number): string {
  const cells = rows.map(({ name, shownTo, untilMs, renewer, remark = "" }) => {
    if (untilMs === null) return [name, shownTo, remark, "", ""];
    const until = `${new Date(untilMs).toISOString().slice(0, 16).replace("T", " ")} UTC`;
    if (until.startsWith(NO_END)) return [name, shownTo, "no end", "", ""];
    return [
      name,
      shownTo,
      until,
      untilMs <= nowMs ? "ended" : String(Math.floor((untilMs - nowMs) / DAY_MS)),
      RENEWERS[renewer],
    ];
  });
  const lines = [["CERTIFICATE OF", "SHOWN TO", "UNTIL", "DAYS LEFT", "RENEWED BY"], ...cells];
  const widths = lines[0]!.map((_, i) => Math.max(...lines.map((line) => line[i]!.length)));
  return lines
    .map((line) =>
      line
        .map((cell, i) => cell.padEnd(widths[i]!))
        .join("  ")
        .trimEnd(),
    )
    .join("\n");
}
