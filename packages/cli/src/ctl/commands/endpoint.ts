/** `quorate ctl endpoint`, and helpers for other commands that call each endpoint separately. */

import { AlarmAction, AlarmType } from "@quorate/api";
import { HashKVResponse, StatusResponse } from "@quorate/api/messages";
import { AccessError, StoreError, UnavailableError } from "@quorate/client";
import { InvalidEndpoint, methods } from "@quorate/client/cluster";
import { formatDuration } from "@quorate/platform";
import { sizeText } from "@quorate/platform/formats";
import { CommandError, EXIT } from "../../command-line/command-tree.ts";
import { type Flag, flag } from "../../command-line/flags.ts";
import { messageJson, quoted, RawJson, valueJson } from "../../command-line/go-formatting.ts";
import { type CtlGroup, textOf } from "../command.ts";
import type { Connection, Session } from "../session.ts";

export const CLUSTER_FLAG: Flag = flag("cluster", "bool", "use all endpoints from the cluster member list");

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
        const { io } = session;
        const found: Health[] = [];
        const failures: CommandError[] = [];
        const call = async (each: string): Promise<void> => void found.push(await healthOf(session, each, failures));
        await Promise.all((await endpointsOf(session)).map(call));
        const connection = await session.connect();
        for (const { endpoint: name, error } of found) {
          if (error === undefined || connection.printer.format !== "simple") continue;
          io.err(`${name} is unhealthy: failed to commit proposal: ${error}\n`);
        }
        connection.print({
          simple: () =>
            found
              .filter(({ error }) => error === undefined)
              .map(
                ({ endpoint: name, took }) => `${name} is healthy: successfully committed proposal: took = ${took}\n`,
              ),
          fields: () =>
            found
              .map(({ endpoint: name, health, took, error = "" }) => {
                return `"Endpoint" : ${quoted(name)}\n"Health" : ${health}\n"Took" : ${took}\n"Error" : ${error}\n\n`;
              })
              .join(""),
          json: () => valueJson(found),
          table: () => [
            ["endpoint", "health", "took", "error"],
            found.map(({ endpoint: name, health, took, error = "" }) => [name, String(health), took, error]),
          ],
        });
        if (found.some(({ error }) => error !== undefined)) {
          throw new CommandError(EXIT.error, "unhealthy cluster", { cause: new AggregateError(failures) });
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
        const found = await callEachEndpoint(session, "status", (connection) => connection.call(methods.status, {}));
        const rows = found.map(({ endpoint: name, response }) => statusRow(name, response));
        (await session.connect()).print({
          simple: () => rows.map((row) => `${row.join(", ")}\n`),
          table: () => [STATUS_HEADINGS, rows],
          json: () =>
            valueJson(
              found.map(({ endpoint: name, response }) => ({
                Endpoint: name,
                Status: new RawJson(messageJson(StatusResponse, response)),
              })),
            ),
          fields: (printer) =>
            found
              .map(
                ({ endpoint: name, response }) => printer.headerFields(response.header) + statusFields(name, response),
              )
              .join(""),
        });
        if (found.failures.length > 0) throw new AlreadyReportedError(found.failures);
      },
    },
    {
      name: "hashkv",
      summary: "Prints the KV history hash for each endpoint in --endpoints",
      flags: [flag("rev", "int", "maximum revision to hash (default: latest revision)", "0")],
      async run(session) {
        const revision = Number(session.values.integer("rev"));
        const found = await callEachEndpoint(session, "hash", (connection) =>
          connection.call(methods.hashKV, { revision }),
        );
        const rows = found.map(({ endpoint: name, response }) => [
          name,
          String(response.hash),
          String(response.hashRevision),
        ]);
        (await session.connect()).print({
          simple: () => rows.map((row) => `${row.join(", ")}\n`),
          table: () => [["endpoint", "hash", "hash revision"], rows],
          json: () =>
            valueJson(
              found.map(({ endpoint: name, response }) => ({
                Endpoint: name,
                HashKV: new RawJson(messageJson(HashKVResponse, response)),
              })),
            ),
          fields: (printer) =>
            found
              .map(({ endpoint: name, response }) => {
                const hash = `"Hash" : ${response.hash}\n"HashRevision" : ${response.hashRevision}\n\n`;
                return `${printer.headerFields(response.header)}"Endpoint" : ${quoted(name)}\n${hash}`;
              })
              .join(""),
        });
        const [failure] = found.failures.slice(-1);
        if (failure !== undefined) throw failure;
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
  const call = async (connection: Connection): Promise<Health> => {
    await connection.call(methods.range, { key: Buffer.from("health") }).catch((error: unknown) => {
      // A permission error still counts as healthy, because it proves that the read went through consensus.
      if (!(error instanceof AccessError && error.code === "PERMISSION_DENIED")) throw error;
    });
    const tookText = took();
    try {
      const { alarms } = await connection.call(methods.alarm, { action: AlarmAction.GET });
      const names = alarms.map(({ alarm }) => `${ALARMS[alarm] ?? "UNKNOWN"} `);
      const error = names.length === 0 ? undefined : `Active Alarm(s): ${names.join("")}`;
      return { endpoint: name, health: error === undefined, took: tookText, error };
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      return { endpoint: name, health: false, took: tookText, error: "Unable to fetch the alarm list" };
    }
  };
  try {
    return await withEndpoint(session, name, call);
  } catch (error) {
    if (!(error instanceof StoreError)) throw error;
    const text = textOf(error);
    failures.push(new CommandError(EXIT.error, text, { cause: error }));
    return { endpoint: name, health: false, took: took(), error: text };
  }
}

const ALARMS: Readonly<Record<number, string>> = { [AlarmType.NOSPACE]: "NOSPACE", [AlarmType.CORRUPT]: "CORRUPT" };

type EndpointResponses<Response> = { readonly endpoint: string; readonly response: Response }[] & {
  failures: CommandError[];
};

/** Calls the endpoints one after another, and reports each failure on stderr. */
async function callEachEndpoint<Response>(
  session: Session,
  what: string,
  call: Parameters<typeof withEndpoint<Response>>[2],
): Promise<EndpointResponses<Response>> {
  const responses = Object.assign([], { failures: [] }) as EndpointResponses<Response>;
  for (const name of await endpointsOf(session)) {
    try {
      responses.push({ endpoint: name, response: await withEndpoint(session, name, call) });
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      const text = textOf(error);
      session.io.err(`Failed to get the ${what} of endpoint ${name} (${text})\n`);
      responses.failures.push(new CommandError(EXIT.error, text, { cause: error }));
    }
  }
  return responses;
}

const STATUS_HEADINGS: readonly string[] = [
  "endpoint",
  "ID",
  "version",
  "storage version",
  "db size",
  "in use",
  "percentage not in use",
  "quota",
  "is leader",
  "is learner",
  "raft term",
  "raft index",
  "raft applied index",
  "errors",
  "downgrade target version",
  "downgrade enabled",
];

function statusRow(name: string, status: StatusResponse): string[] {
  const { header, dbSize, dbSizeInUse, downgradeInfo } = status;
  const memberId = header?.memberId ?? 0n;
  return [
    name,
    memberId.toString(16),
    status.version,
    status.storageVersion,
    sizeText(dbSize),
    sizeText(dbSizeInUse),
    `${100 - Math.trunc((dbSizeInUse * 100) / dbSize)}%`,
    sizeText(status.dbSizeQuota),
    String(status.leader === memberId),
    String(status.isLearner),
    String(status.raftTerm),
    String(status.raftIndex),
    String(status.raftAppliedIndex),
    status.errors.join(", "),
    downgradeInfo?.targetVersion ?? "",
    String(downgradeInfo?.enabled ?? false),
  ];
}

function statusFields(name: string, status: StatusResponse): string {
  const { downgradeInfo } = status;
  const fields: readonly (readonly [string, unknown])[] = [
    ["Version", quoted(status.version)],
    ["StorageVersion", quoted(status.storageVersion)],
    ["DBSize", status.dbSize],
    ["DBSizeInUse", status.dbSizeInUse],
    ["DBSizeQuota", status.dbSizeQuota],
    ["Leader", status.leader],
    ["IsLearner", status.isLearner],
    ["RaftIndex", status.raftIndex],
    ["RaftAppliedIndex", status.raftAppliedIndex],
    ["Errors", `[${status.errors.join(" ")}]`],
    ["Endpoint", quoted(name)],
    ["DowngradeTargetVersion", quoted(downgradeInfo?.targetVersion ?? "")],
    ["DowngradeEnabled", downgradeInfo?.enabled ?? false],
  ];
  return `${fields.map(([field, value]) => `"${field}" : ${value}\n`).join("")}\n`;
}

/** A failure whose reasons the command has already printed, so its message is empty. */
export class AlreadyReportedError extends CommandError {
  constructor(failures: readonly Error[] = []) {
    super(EXIT.error, "", { cause: new AggregateError(failures) });
  }
}

/**
 * Returns the endpoints as given in --endpoints or, if {@link CLUSTER_FLAG} is set, the client URLs that the members
 * advertise.
 */
export async function endpointsOf(session: Session, hasClusterFlag = true): Promise<readonly string[]> {
  const connection = await session.connect();
  if (!hasClusterFlag || !session.values.isTrue("cluster")) {
    return session.values
      .text("endpoints")
      .split(",")
      .map((endpoint) => endpoint.trim());
  }
  try {
    const { members } = await connection.call(methods.memberList, { linearizable: true });
    return members.flatMap(({ clientURLs }) => clientURLs);
  } catch (error) {
    if (!(error instanceof StoreError)) throw error;
    const text = `failed to fetch endpoints from etcd cluster member list: ${textOf(error)}`;
    throw new CommandError(EXIT.error, text, { cause: error });
  }
}

/** Runs `call` on a dedicated connection to one endpoint. Rejects with UnavailableError if the address is invalid. */
export async function withEndpoint<Response>(
  session: Session,
  endpoint: string,
  call: (connection: Connection) => Promise<Response>,
): Promise<Response> {
  const connection = await session.connectTo(endpoint).catch((error: unknown) => {
    const { cause } = error as Error;
    throw cause instanceof InvalidEndpoint
      ? new UnavailableError(cause.message, { code: "UNAVAILABLE", endpoint, cause })
      : error;
  });
  try {
    return await call(connection);
  } finally {
    connection.cluster.close();
  }
}
