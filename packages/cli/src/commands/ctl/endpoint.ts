/** `quorate ctl endpoint` */

import { AlarmAction, AlarmType } from "@quorate/api";
import type { AlarmResponse, HashKVResponse, Init, ResponseHeader, StatusResponse } from "@quorate/api/messages";
import { AccessError, StoreError } from "@quorate/client";
import { type Cluster, type Method, methods } from "@quorate/client/cluster";
import { formatDuration } from "@quorate/platform";
import { sizeText } from "@quorate/platform/formats";
import { CommandError } from "../../command/errors.ts";
import { flag } from "../../command/flags.ts";
import { messageJson, quoted, RawJson, valueJson } from "../../command/go-formatting.ts";
import { fieldLines } from "../../command/result-printer.ts";
import { AlreadyReportedError, CLUSTER_FLAG, endpointsOf, withEndpoint } from "../../session/each-endpoint.ts";
import type { Session } from "../../session/session.ts";
import { type CtlGroup, failureOf } from "../../session/session-command.ts";

export const endpoint: CtlGroup = {
  name: "endpoint",
  summary: "Endpoint related commands. Use `quorate ctl endpoint --help` to see subcommands",
  description: "Endpoint related commands",
  flags: [CLUSTER_FLAG],
  commands: [
    {
      name: "health",
      summary: "Checks the healthiness of endpoints specified in `--endpoints` flag",
      async run(session) {
        const found: Health[] = [];
        const failures: CommandError[] = [];
        const call = async (each: string): Promise<void> => void found.push(await healthOf(session, each, failures));
        await Promise.all((await endpointsOf(session)).map(call));
        const healthy = found.filter(({ health }) => health);
        for (const { endpoint: name, error } of found) {
          if (error === undefined || session.printer.format !== "simple") continue;
          session.io.err(`${name} is unhealthy: failed to commit proposal: ${error}\n`);
        }
        const fieldsOf = ({ endpoint: name, health, took, error = "" }: Health): string =>
          `${fieldLines({ Endpoint: quoted(name), Health: health, Took: took, Error: error })}\n`;
        session.print({
          simple: () =>
            healthy.map(
              (each) => `${each.endpoint} is healthy: successfully committed proposal: took = ${each.took}\n`,
            ),
          fields: () => found.map(fieldsOf).join(""),
          json: () => valueJson(found),
          table: () => [
            ["endpoint", "health", "took", "error"],
            found.map(({ endpoint: name, health, took, error = "" }) => [name, String(health), took, error]),
          ],
        });
        if (healthy.length < found.length) {
          throw new CommandError("unhealthy cluster", { cause: new AggregateError(failures) });
        }
      },
    },
    {
      name: "status",
      summary: "Prints out the status of endpoints specified in `--endpoints` flag",
      description: `When --write-out is set to simple, this command prints out comma-separated status lists for each endpoint.
The items in the lists are endpoint, ID, version, db size, is leader, is learner, raft term, raft index, raft applied index, errors.
`,
      async run(session) {
        const failures = await showEach(session, methods.status, {}, STATUS_LAYOUT);
        if (failures.length > 0) throw new AlreadyReportedError(failures);
      },
    },
    {
      name: "hashkv",
      summary: "Prints the KV history hash for each endpoint in --endpoints",
      flags: [flag("rev", "int", "maximum revision to hash (default: latest revision)", "0")],
      async run(session) {
        const revision = Number(session.values.integer("rev"));
        const failures = await showEach(session, methods.hashKV, { revision }, HASH_LAYOUT);
        if (failures.length > 0) throw failures.at(-1);
      },
    },
  ],
};

interface Health {
  readonly endpoint: string;
  readonly health: boolean;
  readonly took: string;
  readonly error: string | undefined;
}

/**
 * Checks one endpoint. A member is healthy if it serves a linearizable read and no alarm is active. Errors are appended
 * to `failures`.
 */
async function healthOf(session: Session, name: string, failures: CommandError[]): Promise<Health> {
  const startedMs = performance.now();
  const took = (): string => formatDuration(performance.now() - startedMs);
  const call = async (member: Cluster): Promise<Health> => {
    await member.call(methods.range, { key: Buffer.from("health") }).catch((error: unknown) => {
      // A permission error still counts as healthy, because it proves that the read went through consensus.
      if (!(error instanceof AccessError && error.code === "PERMISSION_DENIED")) throw error;
    });
    const tookText = took();
    const problem = await member.call(methods.alarm, { action: AlarmAction.GET }).then(alarmsText, (error: unknown) => {
      if (!(error instanceof StoreError)) throw error;
      return "Unable to fetch the alarm list";
    });
    return { endpoint: name, health: problem === undefined, took: tookText, error: problem };
  };
  return withEndpoint(session, name, call).catch((error: unknown) => {
    failures.push(failureOf(error));
    return { endpoint: name, health: false, took: took(), error: failures.at(-1)!.message };
  });
}

function alarmsText({ alarms }: AlarmResponse): string | undefined {
  const names = alarms.map(({ alarm }) => `${ALARMS[alarm] ?? "UNKNOWN"} `);
  return names.length === 0 ? undefined : `Active Alarm(s): ${names.join("")}`;
}

const ALARMS: Readonly<Record<number, string>> = { [AlarmType.NOSPACE]: "NOSPACE", [AlarmType.CORRUPT]: "CORRUPT" };

/** How the responses of the endpoints are printed. */
interface Layout<Response> {
  /** What is requested, for error messages. */
  readonly what: string;
  /** The JSON field that holds the response. */
  readonly jsonName: string;
  readonly headings: readonly string[];
  rowOf(endpoint: string, response: Response): string[];
  fieldsOf(endpoint: string, response: Response): Readonly<Record<string, unknown>>;
}

/** Calls the endpoints one after another, and prints the responses. Returns the failures, which it reports on stderr. */
async function showEach<Request extends object, Response extends { readonly header: ResponseHeader | undefined }>(
  session: Session,
  method: Method<Request, Response>,
  request: Init<Request>,
  { what, jsonName, headings, rowOf, fieldsOf }: Layout<Response>,
): Promise<CommandError[]> {
  const found: [string, Response][] = [];
  const failures: CommandError[] = [];
  for (const name of await endpointsOf(session)) {
    try {
      found.push([name, await withEndpoint(session, name, (member) => member.call(method, request))]);
    } catch (error) {
      failures.push(failureOf(error));
      session.io.err(`Failed to get the ${what} of endpoint ${name} (${failures.at(-1)!.message})\n`);
    }
  }
  const rows = found.map((each) => rowOf(...each));
  const jsonOf = (response: Response): RawJson => new RawJson(messageJson(method.response, response));
  session.print({
    simple: () => rows.map((row) => `${row.join(", ")}\n`),
    table: () => [headings, rows],
    json: () => valueJson(found.map(([name, response]) => ({ Endpoint: name, [jsonName]: jsonOf(response) }))),
    fields: (printer) =>
      found.map(([name, each]) => `${printer.headerFields(each.header)}${fieldLines(fieldsOf(name, each))}\n`).join(""),
  });
  return failures;
}

const HASH_LAYOUT: Layout<HashKVResponse> = {
  what: "hash",
  jsonName: "HashKV",
  headings: ["endpoint", "hash", "hash revision"],
  rowOf: (name, { hash, hashRevision }) => [name, String(hash), String(hashRevision)],
  fieldsOf: (name, { hash, hashRevision }) => ({ Endpoint: quoted(name), Hash: hash, HashRevision: hashRevision }),
};

/** The columns of `endpoint status` that follow the endpoint, by heading. */
const STATUS_COLUMNS: Readonly<Record<string, (status: StatusResponse) => unknown>> = {
  ID: ({ header }) => (header?.memberId ?? 0n).toString(16),
  version: ({ version }) => version,
  "storage version": ({ storageVersion }) => storageVersion,
  "db size": ({ dbSize }) => sizeText(dbSize),
  "in use": ({ dbSizeInUse }) => sizeText(dbSizeInUse),
  "percentage not in use": ({ dbSize, dbSizeInUse }) => `${100 - Math.trunc((dbSizeInUse * 100) / dbSize)}%`,
  quota: ({ dbSizeQuota }) => sizeText(dbSizeQuota),
  "is leader": ({ leader, header }) => leader === (header?.memberId ?? 0n),
  "is learner": ({ isLearner }) => isLearner,
  "raft term": ({ raftTerm }) => raftTerm,
  "raft index": ({ raftIndex }) => raftIndex,
  "raft applied index": ({ raftAppliedIndex }) => raftAppliedIndex,
  errors: ({ errors }) => errors.join(", "),
  "downgrade target version": ({ downgradeInfo }) => downgradeInfo?.targetVersion ?? "",
  "downgrade enabled": ({ downgradeInfo }) => downgradeInfo?.enabled ?? false,
};

const STATUS_LAYOUT: Layout<StatusResponse> = {
  what: "status",
  jsonName: "Status",
  headings: ["endpoint", ...Object.keys(STATUS_COLUMNS)],
  rowOf: (name, status) => [name, ...Object.values(STATUS_COLUMNS).map((cellOf) => String(cellOf(status)))],
  fieldsOf: (name, status) => ({
    Version: quoted(status.version),
    StorageVersion: quoted(status.storageVersion),
    DBSize: status.dbSize,
    DBSizeInUse: status.dbSizeInUse,
    DBSizeQuota: status.dbSizeQuota,
    Leader: status.leader,
    IsLearner: status.isLearner,
    RaftIndex: status.raftIndex,
    RaftAppliedIndex: status.raftAppliedIndex,
    Errors: `[${status.errors.join(" ")}]`,
    Endpoint: quoted(name),
    DowngradeTargetVersion: quoted(status.downgradeInfo?.targetVersion ?? ""),
    DowngradeEnabled: status.downgradeInfo?.enabled ?? false,
  }),
};
