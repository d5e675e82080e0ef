/** `quorate ctl lease` */

import { LeaseKeepAliveResponse, ResponseHeader } from "@quorate/api/messages";
import { StoreError } from "@quorate/client";
import { type Cluster, methods, type StreamHandler } from "@quorate/client/cluster";
import { parseDurationMs, sleep } from "@quorate/platform";
import { CommandError, EXIT, UsageError } from "../../command/errors.ts";
import { flag } from "../../command/flags.ts";
import { parseInt64, quoted, saturated, valueJson } from "../../command/go-formatting.ts";
import type { Printer, Result } from "../../command/result-printer.ts";
import { atFitMember, type CtlGroup, explained, failureOf, onlyOperand } from "../../session/session-command.ts";

/** The fraction of a lease's TTL after which the lease is renewed. */
const RENEWED_AFTER = 1 / 3;
/** The delay before a failed renewal is retried. */
const RETRY_MS = 250;
/**
 * The first renewal times out after the dial timeout plus this much, because the TTL is not known yet. Same as in
 * etcd's client.
 */
const FIRST_RENEWAL_EXTRA_MS = 1000;
const TTL_HINT = "it is a number of seconds, such as 60";

export const lease: CtlGroup = {
  name: "lease",
  summary: "Lease related commands. Use `quorate ctl lease --help` to see subcommands",
  description: "Lease related commands",
  commands: [
    {
      name: "grant",
      operands: "<ttl>",
      summary: "Creates leases",
      async run(session, operands) {
        const typed = onlyOperand(operands, "lease grant command needs TTL argument");
        const TTL = saturated(
          parseInt64(typed, 10, (problem) => new UsageError(`bad TTL (${problem})`, { hint: TTL_HINT })),
        );
        const response = await session
          .call(methods.leaseGrant, { TTL })
          .catch(explained((text) => `failed to grant lease (${text})`));
        const line = `lease ${leaseText(response.ID)} granted with TTL(${response.TTL}s)\n`;
        session.print(ttlResult(response, line, { Error: response.error }));
      },
    },
    {
      name: "revoke",
      operands: "<leaseID>",
      summary: "Revokes leases",
      async run(session, operands) {
        const ID = operandId(operands, "lease revoke command needs 1 argument");
        await session
          .change(methods.leaseRevoke, { ID }, `lease ${leaseText(ID)} revoked`)
          .catch(explained((text) => `failed to revoke lease (${text})`));
      },
    },
    {
      name: "timetolive",
      operands: "<leaseID> [options]",
      summary: "Get lease information",
      flags: [flag("keys", "bool", "Get keys attached to this lease")],
      async run(session, operands) {
        const ID = operandId(operands, "lease timetolive command needs lease ID as argument");
        const keys = session.values.isTrue("keys");
        const response = await session.call(methods.leaseTimeToLive, { ID, keys }).catch(disconnected);
        const { header, TTL, grantedTTL } = response;
        session.print({
          simple() {
            if (grantedTTL === 0 && TTL === -1) return [`lease ${leaseText(ID)} already expired\n`];
            const attached = keys ? [", attached keys([", ...spaced(response.keys), "])"] : [];
            return [`lease ${leaseText(ID)} granted with TTL(${grantedTTL}s), remaining(${TTL}s)`, ...attached, "\n"];
          },
          fields: (printer) => {
            const attached = response.keys.map((key) => `"Key" : ${quoted(key)}\n`).join("");
            return `${idFields(printer, response)}"TTL" : ${TTL}\n"GrantedTTL" : ${grantedTTL}\n${attached}`;
          },
          json: () => {
            const shown = response.keys.length === 0 ? null : response.keys;
            return flatJson(header, { id: ID, ttl: TTL, "granted-ttl": grantedTTL, keys: shown });
          },
          protobuf: () => headerBytes(header),
        });
      },
    },
    {
      name: "list",
      summary: "List all active leases",
      async run(session) {
        const { header, leases } = await session
          .call(methods.leaseLeases, {}, { mayLackLeader: true })
          .catch(disconnected);
        session.print({
          simple: () => [`found ${leases.length} leases\n`, ...leases.map(({ ID }) => `${leaseText(ID)}\n`)],
          fields: (printer) =>
            printer.headerFields(header) + leases.map(({ ID }) => `"ID" : ${idText(printer, ID)}\n`).join(""),
          json: () => flatJson(header, { leases: leases.map(({ ID }) => ({ id: ID })) }),
          protobuf: () => headerBytes(header),
        });
      },
    },
    {
      name: "keep-alive",
      operands: "[options] <leaseID>",
      summary: "Keeps leases alive (renew)",
      flags: [flag("once", "bool", "Resets the keep-alive time to its original value and cobrautl.Exits immediately")],
      async run(session, operands) {
        const ID = operandId(operands, "lease keep-alive command needs lease ID as argument");
        const cluster = await session.connect();
        if (session.values.isTrue("once")) {
          const answer = await atFitMember(cluster, () => renewed(cluster, ID)).catch(keepAliveFailed);
          if (answer.TTL <= 0)
            throw new CommandError("etcdserver: requested lease not found", { code: EXIT.badConnection });
          return session.print(keepAliveResult(answer));
        }
        const firstMs = parseDurationMs(session.values.text("dial-timeout"))! + FIRST_RENEWAL_EXTRA_MS;
        let response = await renewedBefore(performance.now() + firstMs, cluster, ID);
        while (response !== null && response.TTL > 0) {
          session.print(keepAliveResult(response));
          const leaseMs = response.TTL * 1000;
          const expiresMs = performance.now() + leaseMs;
          await sleep(cluster.platform.timers, leaseMs * RENEWED_AFTER);
          response = await renewedBefore(expiresMs, cluster, ID);
        }
        if (session.printer.format === "simple") session.printLine(`lease ${leaseText(ID)} expired or revoked.`);
      },
    },
  ],
};

/**
 * Renews the lease on any available member, with retries. Returns null if no renewal succeeds by `expiresMs`; the lease
 * then counts as expired.
 */
async function renewedBefore(expiresMs: number, cluster: Cluster, ID: bigint): Promise<LeaseKeepAliveResponse | null> {
  for (let leftMs = expiresMs - performance.now(); leftMs > 0; leftMs = expiresMs - performance.now()) {
    try {
      return await renewed(cluster, ID, leftMs);
    } catch (error) {
      if (error instanceof StoreError && !error.retryable) keepAliveFailed(error);
      await sleep(cluster.platform.timers, RETRY_MS);
    }
  }
  return null;
}

/**
 * Sends one keep-alive request. Rejects with StoreError, or with CommandError if no response arrives within `withinMs`.
 * With that limit, it also rejects when the client leaves a sick member, so that the caller retries on the next.
 */
function renewed(cluster: Cluster, ID: bigint, withinMs?: number): Promise<LeaseKeepAliveResponse> {
  return new Promise((resolve, reject) => {
    const end = (): void => {
      timer?.cancel();
      stream.cancel();
    };
    const handler: StreamHandler = {
      message(buffer, from, to) {
        end();
        resolve(LeaseKeepAliveResponse.decode(buffer, from, to));
      },
      ended(error) {
        end();
        reject(error ?? new CommandError("EOF", { code: EXIT.badConnection }));
      },
    };
    const stream = cluster.stream(methods.leaseKeepAlive, handler, { follows: withinMs !== undefined });
    const late = (): void => {
      end();
      reject(new CommandError("context deadline exceeded", { code: EXIT.badConnection }));
    };
    const timer = withinMs === undefined ? undefined : cluster.platform.timers.after(withinMs, late);
    stream.send({ ID });
  });
}

function keepAliveResult(response: LeaseKeepAliveResponse): Result {
  return ttlResult(response, `lease ${leaseText(response.ID)} keepalived with TTL(${response.TTL})\n`);
}

/** The result of a grant or a renewal. `line` is for the "simple" format, and `more` are further JSON fields. */
function ttlResult(response: LeaseKeepAliveResponse, line: string, more: object = {}): Result {
  const { header, ID, TTL } = response;
  return {
    simple: () => [line],
    fields: (printer) => `${idFields(printer, response)}"TTL" : ${TTL}\n`,
    json: () => flatJson(header, { ID, TTL, ...more }),
    protobuf: () => headerBytes(header),
  };
}

function idFields(printer: Printer, { header, ID }: LeaseKeepAliveResponse): string {
  return `${printer.headerFields(header)}"ID" : ${idText(printer, ID)}\n`;
}

function idText(printer: Printer, id: bigint): string {
  return printer.isHex ? leaseText(id) : String(id);
}

/**
 * Formats a lease response as JSON. The header's fields appear at the top level, because the response struct of etcd's
 * Go client embeds the header.
 */
function flatJson(header: ResponseHeader | undefined, rest: object): string {
  const { clusterId, memberId, revision, raftTerm } = header ?? {};
  return valueJson({
    cluster_id: clusterId || undefined,
    member_id: memberId || undefined,
    revision: revision || undefined,
    raft_term: raftTerm || undefined,
    ...rest,
  });
}

/**
 * Encodes only the response header as protobuf. etcd's Go client does the same for responses whose Go struct embeds the
 * header.
 */
function headerBytes(header: ResponseHeader | undefined): Uint8Array {
  return ResponseHeader.encode(header ?? {});
}

function spaced(keys: readonly Uint8Array[]): (string | Uint8Array)[] {
  return keys.flatMap((key, i) => (i === 0 ? [key] : [" ", key]));
}

/**
 * Rethrows an error with the "bad connection" exit code, for the commands where etcdctl uses that code for every error.
 */
function disconnected(error: unknown, needsLeader = false): never {
  throw failureOf(error, EXIT.badConnection, needsLeader);
}

/** Rethrows the error of a keep-alive stream that failed or could not be opened. */
function keepAliveFailed(error: unknown): never {
  return disconnected(error, true);
}

/** The hint that tells users where to find a lease ID. */
const LEASE_ID_HINT =
  "`quorate ctl lease grant SECONDS` creates a lease and prints its ID, and `quorate ctl lease list` lists all leases";

/**
 * Parses a hexadecimal lease ID. `what` names it in the error: "lease ID" for a flag, "lease ID arg" for an operand.
 * Throws CommandError.
 */
export function leaseIdOf(text: string, what = "lease ID"): bigint {
  return parseInt64(
    text,
    16,
    (problem) => new UsageError(`bad ${what} (${problem}), expecting ID in Hex`, { hint: LEASE_ID_HINT }),
  );
}

function operandId(operands: readonly string[], errorMessage: string): bigint {
  return leaseIdOf(onlyOperand(operands, errorMessage), "lease ID arg");
}

/** Formats a lease ID as 16 hexadecimal digits. */
export function leaseText(id: bigint): string {
  return id.toString(16).padStart(16, "0");
}
