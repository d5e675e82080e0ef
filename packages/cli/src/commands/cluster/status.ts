/** `quorate cluster status`: parses the flags, collects the members' status, and prints it with a diagnosis. */

import {
  adviseFor,
  clearanceIn,
  type Diagnosis,
  entriesBehind,
  FILES_GONE,
  type Finding,
  type Health,
  holdingsIn,
  leaderOf,
  medianOf,
  namedReportsOf,
  observersOf,
  securityChecksOf,
  sentencesOf,
  witnessStatusOf,
  zoneOf,
} from "@quorate/health";
import { divergedDirectory } from "@quorate/host/pki/local-ca";
import { waitNoticeAt } from "@quorate/host/system/wait-notice";
import { lineWidth } from "@quorate/platform/terminal-text";
import type { Definition } from "../../command/command.ts";
import { UsageError } from "../../command/errors.ts";
import { FlagValues } from "../../command/flags.ts";
import { printWarning } from "../../command/lines.ts";
import { writeOut } from "../../command/output.ts";
import {
  CONNECTION_FLAGS,
  givenDirectory,
  resolveConnection,
  STATUS_TIMEOUTS,
  trustedCaOf,
} from "../../connection/connection-options.ts";
import { type Address, addressText, parseAddress } from "../../connection/endpoint-client.ts";
import { withKubeadmAdvice } from "../../connection/kubeadm/kubeadm-advice.ts";
import { clusterMismatch, DATA_DIR_FLAG, NAME_ENDPOINTS } from "../../connection/member-on-this-host.ts";
import { type CommandFormatter, commandFormatterFor } from "../../connection/suggested-commands.ts";
import { holdingsJson } from "../../session/holdings-table.ts";
import { trustedCaFindings } from "../../status/ca-validity-check.ts";
import { outdatedFileFindings, unlistedVoters, usesEndpointsOfClientFile } from "../../status/client-file-endpoints.ts";
import { restartableMembers } from "../../status/local-restart.ts";
import { withRestartHints, withRestarts } from "../../status/restart-advice.ts";
import { securityText } from "../../status/security-listing.ts";
import { type CollectedStatus, collectStatus, diagnoseStatus, waitingFinding } from "../../status/status-collector.ts";
import type { StatusReport } from "../../status/status-report.ts";
import { roleOf } from "../../status/status-tables.ts";
import { type Screen, statusScreen, statusText } from "../../status/status-text.ts";
import { findingsAtPeerPorts } from "../../status/status-via-peer-port.ts";
import { type RenderedStatus, watchStatus } from "../../status/watch-mode.ts";

export const STATUS_COMMAND: Definition = {
  description: `quorate cluster status [flags]
    Show every member of a running cluster, Quorate's or etcd's, diagnose problems, and print the commands that fix them:
    members that are down or lagging, slow disks, certificates that expire within 30 days, clock skew, network latency,
    alarms, a full database, memory, file descriptors, heavy-hitter clients, limits, backups, observers, the witness.
    QUOTA USED is how close a member is to rejecting writes. RECLAIMABLE is the space that a defragmentation would free.
    A terminal gets the columns that fit, and a pipe gets all: quorate cluster status | cat`,
  flags: [
    ...CONNECTION_FLAGS,
    DATA_DIR_FLAG,
    {
      name: "write-out",
      type: "string",
      short: "w",
      placeholder: "table",
      help: "table or json.",
      choices: ["table", "json"],
    },
    {
      name: "security",
      type: "bool",
      help: "Also list each member's insecure settings, with their remedies. With authentication on, this needs the role root. The exit code does not depend on them.",
    },
    {
      name: "watch",
      type: "bool",
      help: "Refresh every two seconds, until Ctrl-C. Without a terminal, print each change of the findings.",
    },
  ],
  epilog: `Each member has two seconds to respond. A slow login at a running member gets 15 more.

Exit codes: 0 healthy; 1 degraded: the cluster works but something is wrong; 2 nothing can be written (DOWN), that
could not be checked (Unknown), or invalid arguments.`,
  operandPlace: "nowhere",
  run,
};

const EXIT_CODES: Readonly<Record<Health, number>> = { healthy: 0, degraded: 1, unknown: 2, down: 2 };

async function run(values: FlagValues): Promise<number> {
  const format = values.optional("write-out") ?? "table";
  if (format !== "table" && format !== "json") {
    throw new UsageError(`--write-out must be table or json, not ${JSON.stringify(format)}`);
  }
  const connection = await resolveConnection(values);
  const { addresses, areGiven, credentials, local, kubeadm } = connection;
  // Beside named endpoints, a data directory supplies only certificates. A diverged member's names the other members.
  const given = areGiven ? undefined : givenDirectory(values);
  let uncheckedDirectory = given === undefined || divergedDirectory(given, process.cwd()) !== null ? undefined : given;
  const isWatching = values.isTrue("watch");
  const isFromFile = usesEndpointsOfClientFile(values);
  const unlisted = isFromFile ? unlistedVoters(values, connection) : [];
  let others: readonly Address[] = unlisted ?? [];
  let session: CollectedStatus["session"];
  const render = async (): Promise<RenderedStatus & { readonly health: Health }> => {
    const seen = await collectStatus({
      addresses: [...addresses, ...others],
      credentials,
      session,
      relays: true,
      testsReads: true,
      ...STATUS_TIMEOUTS,
    });
    const { report } = seen;
    if (report !== null) {
      const mismatch = await clusterMismatch(uncheckedDirectory, report.clusterId);
      if (mismatch !== null) {
        if (values.isSet("data-dir")) throw new UsageError(`${mismatch}. ${NAME_ENDPOINTS}`);
        // $ETCD_DATA_DIR may be set for the whole shell, so it must not change the report or the exit code.
        printWarning(`quorate cluster status: $ETCD_DATA_DIR is set, and ${mismatch}. ${NAME_ENDPOINTS}`);
      }
      // A restore gives the cluster another ID, which must not end --watch.
      uncheckedDirectory = undefined;
    }
    session = seen.session;
    // With --watch, polling continues through the other members when the given endpoints are down. The suggested
    // commands must then use those members too.
    if (report !== null) others = othersOf(report, addresses);
    const areDown = addresses.every((each) => seen.unreachable.some(({ endpoint }) => endpoint === addressText(each)));
    const endpoints = others.map((each) => `${each.isTls ? "https" : "http"}://${addressText(each)}`).join();
    const formatter = commandFormatterFor(
      areDown && endpoints !== "" ? values.with(FlagValues.of({ endpoints })) : values,
      local,
    );
    const atPeerPorts = report === null ? await findingsAtPeerPorts(values, connection) : [];
    const found = diagnoseStatus({ ...seen, mayLackVoters: unlisted === null && others.length === 0 }, Date.now(), [
      ...(await waitFindings(seen)),
      ...atPeerPorts,
      ...(isFromFile && report !== null ? outdatedFileFindings(report, addresses) : []),
      ...trustedCaFindings(trustedCaOf(values, connection), Date.now()),
    ]);
    const forRoot = kubeadm ? withKubeadmAdvice(found) : withRestarts(found, await restartableMembers(report));
    const clearance = report === null ? "root" : clearanceIn(report);
    const diagnosis = { ...forRoot, findings: forRoot.findings.map((each) => adviseFor(clearance, each)) };
    const { health, findings } = diagnosis;
    const observerIds = report && observersOf(report).map(({ id }) => id);
    const security = !values.isTrue("security") ? undefined : report === null ? [] : securityChecksOf(report);
    const fingerprint = [
      report && leaderOf(report)?.id,
      observerIds?.sort() ?? [],
      security,
      ...findings.map((each) => [each.kind, each.severity, each.memberId]),
    ];
    const screen = screenOf(process.stdout);
    const text =
      screen === null
        ? statusText(report, diagnosis, formatter)
        : statusScreen(report, withRestartHints(diagnosis, report), formatter, screen);
    const shown =
      format === "json"
        ? `${JSON.stringify({ ...jsonOf(report, diagnosis, formatter), security }, null, isWatching ? 0 : 2)}\n`
        : text + (security === undefined ? "" : securityText(security, screen?.width));
    return { health, text: shown, fingerprint: JSON.stringify(fingerprint) };
  };
  if (isWatching) return EXIT_CODES[(await watchStatus(render, format === "json")).health];
  const shown = await render();
  writeOut(shown.text);
  return EXIT_CODES[shown.health];
}

function screenOf({ isTTY, columns }: NodeJS.WriteStream): Screen | null {
  const { NO_COLOR = "", TERM } = process.env;
  return isTTY ? { width: lineWidth(columns), hasColor: NO_COLOR === "" && TERM !== "dumb", hasShell: true } : null;
}

/** Asks the members on this machine that did not respond what they are waiting for. */
async function waitFindings({ report, unreachable }: CollectedStatus): Promise<Finding[]> {
  const silent = report?.members.filter(
    ({ kind, clientUrls, problem }) =>
      kind === "silent" && !problem?.includes(FILES_GONE) && /^http/.test(clientUrls[0] ?? ""),
  );
  const endpoints = [...unreachable, ...(silent ?? [])].map(({ endpoint }) => parseAddress(endpoint, false));
  const notices = await Promise.all(endpoints.map((endpoint) => waitNoticeAt(endpoint)));
  const severity = report === null && !notices.includes(null) ? "down" : "degraded";
  return [...new Set(notices)].flatMap((notice) => (notice === null ? [] : waitingFinding(notice, severity)));
}

/** Returns the addresses of the responding voters that are not among the `given` addresses. */
function othersOf({ members }: StatusReport, given: readonly Address[]): Address[] {
  return members.flatMap(({ kind, isLearner, endpoint, clientUrls, relayedFor }) => {
    if (
      kind !== "reported" ||
      relayedFor !== undefined ||
      isLearner ||
      given.some((each) => addressText(each) === endpoint)
    )
      return [];
    return [parseAddress(endpoint, clientUrls.includes(`https://${endpoint}`))];
  });
}

function jsonOf(
  report: StatusReport | null,
  { health, quorum, findings }: Diagnosis,
  formatter: CommandFormatter,
): object {
  const members = report?.members.map((member) => ({
    name: member.name,
    id: member.id,
    endpoint: member.endpoint,
    role: roleOf(member),
    isLearner: member.isLearner,
    isReachable: member.report !== null || member.kind === "foreign",
    problem: member.problem,
    zone: zoneOf(member, report.members),
    lag: member.report === null ? null : entriesBehind(member, report),
    ...(member.report === null
      ? {}
      : {
          version: member.apiVersion,
          leader: member.report.leader ?? "0",
          raftTerm: member.report.term,
          raftIndex: member.report.committedIndex,
          raftAppliedIndex: member.report.appliedIndex,
          dbSizeBytes: member.report.databaseBytes,
          dbSizeInUseBytes: member.report.databaseBytesInUse,
          dbSizeQuotaBytes: member.report.quotaBytes,
          errors: member.errors,
          leaderPriority: member.report.leaderPriority,
          fitness: member.report.fitness,
          backups: member.report.backups,
          logWriteMs: medianOf(member.report.writes?.log.lastMs ?? []) ?? null,
          databaseWriteMs: medianOf(member.report.writes?.database.lastMs ?? []) ?? null,
        }),
  }));
  const observers = (report === null ? [] : observersOf(report)).map((observer) => ({
    name: observer.name,
    id: observer.id,
    clientUrls: observer.clientUrls,
    version: observer.version,
    condition: observer.condition,
    follows: observer.source,
    raftAppliedIndex: observer.appliedIndex,
    lag: observer.entriesBehind,
    unreached: observer.unreached,
    silentMs: observer.silentMs,
  }));
  const holdings = holdingsIn(namedReportsOf(report?.members ?? []));
  return {
    health,
    clusterId: report?.clusterId ?? null,
    history: report?.members.find((member) => member.report?.history !== undefined)?.report?.history ?? null,
    leader: (report && leaderOf(report)?.id) ?? null,
    quorum,
    members: members ?? [],
    witness: witnessStatusOf(report?.members ?? []),
    ...(observers.length === 0 ? {} : { observers }),
    ...(holdings.length === 0 ? {} : { holdings: holdingsJson(holdings) }),
    findings: findings.map((finding) => ({
      kind: finding.kind,
      severity: finding.severity,
      text: sentencesOf(finding),
      commands: [...(finding.ownCommands ?? []).map(formatter.own), ...(finding.commands ?? []).map(formatter.ctl)],
      clusterCommand: finding.clusterCommand === undefined ? null : formatter.cluster(finding.clusterCommand),
    })),
  };
}
