/** Asks the members whether a limit or a suspension would have any effect. */
import { methods } from "@quorate/client/cluster";
import { checkLimitSupport } from "@quorate/health";
import { nullOnError } from "@quorate/platform";
import { CommandError } from "../command/errors.ts";
import { STATUS_TIMEOUTS, tlsFromOptions } from "../connection/connection-options.ts";
import { type Credentials, parseAddress } from "../connection/endpoint-client.ts";
import { displayText } from "../session/output-format.ts";
import type { Session } from "../session/session.ts";
import { collectStatus } from "../status/status-collector.ts";
import type { StatusReport } from "../status/status-report.ts";

export interface Enforcement {
  /** Sentences about the members that could not be asked. */
  readonly notes: readonly string[];
  /** The smallest quota of a member; Infinity if none is known. */
  readonly quotaBytes: number;
}

/** The words for limits or suspensions in the messages of {@link requireEnforcement}. */
export interface Measure {
  readonly noun: "limits" | "suspensions";
  /** What the user can do instead. */
  readonly alternative: string;
}

/** Rejects with CommandError if a member or observer is known to ignore the measure, and with StoreError. */
export async function requireEnforcement(session: Session, { noun, alternative }: Measure): Promise<Enforcement> {
  const report = await collectReport(session);
  const unasked = (who: string): string => `${who} could not be asked. Only Quorate 2.0.0 and later enforces ${noun}.`;
  if (report === null) return { notes: [unasked("The members")], quotaBytes: Infinity };

  const { ignoring, unknown } = checkLimitSupport(report);
  if (ignoring.length > 0) {
    const who = ignoring.map(({ name, release }) => `${displayText(name)} runs ${release}`).join(", ");
    throw new CommandError(`nothing was changed, because some clients would get around ${noun}: ${who}`, {
      hint: `only Quorate 2.0.0 and later enforces ${noun}: upgrade every member and observer first, or ${alternative}`,
    });
  }

  const quotas = report.members.map((member) => member.report?.space?.quotaBytes ?? 0).filter((bytes) => bytes > 0);
  return { notes: unknown.map(({ name }) => unasked(`Member ${displayText(name)}`)), quotaBytes: Math.min(...quotas) };
}

async function collectReport(session: Session): Promise<StatusReport | null> {
  const { user, tls } = await session.credentials();
  const parse = (urls: readonly string[]) =>
    urls.flatMap((url) => nullOnError(() => parseAddress(url.trim(), tls !== undefined)) ?? []);

  // The collector cannot call a Unix socket.
  let addresses = parse(session.values.text("endpoints").split(","));
  if (addresses.length === 0) {
    const { members } = await session.call(methods.memberList, {});
    addresses = parse(members.flatMap(({ clientURLs }) => clientURLs));
  }
  if (addresses.length === 0) return null;

  const credentials: Credentials = {
    user: user !== null && "name" in user ? user : undefined,
    tls: tlsFromOptions(tls ?? {}),
    fileEndpoints: session.clientFile?.file.endpoints ?? [],
  };
  const token = user !== null && "token" in user ? ([["token", user.token]] as const) : undefined;
  const { report } = await collectStatus({ addresses, credentials, session: token, relays: true, ...STATUS_TIMEOUTS });
  return report;
}
