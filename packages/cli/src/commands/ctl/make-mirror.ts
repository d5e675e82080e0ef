/** `quorate ctl make-mirror` */
import type { LeaseTimeToLiveResponse } from "@quorate/api/messages";
import { CompactedError, StoreError, UnavailableError } from "@quorate/client";
import { type Cluster, methods } from "@quorate/client/cluster";
import { storeOn } from "@quorate/client/on-cluster";
import { parseDurationMs } from "@quorate/platform";
import { CommandError, EXIT, UsageError } from "../../command/errors.ts";
import { flag } from "../../command/flags.ts";
import { clusterAt, type FlagPrefix, withFlagNames } from "../../session/connection-options.ts";
import { userOf } from "../../session/session.ts";
import type { CtlCommand } from "../../session/session-command.ts";
import { Mirror, type Side } from "./mirror.ts";

/** The interval at which the number of mirrored changes is printed. */
const REPORT_MS = 30_000;

/** The prefix of each cluster's connection flags. */
const PREFIXES: Readonly<Record<Side, FlagPrefix>> = { source: "", destination: "dest-" };

const SAME_CLUSTER =
  "the destination is the source itself, where every copy would be copied again, without end: " +
  "within one cluster --dest-prefix must not begin with --prefix";

export const makeMirror: CtlCommand = {
  name: "make-mirror",
  operands: "[options] <destination>",
  summary: "Makes a mirror at the destination etcd cluster",
  flags: [
    flag("prefix", "string", "Key-value prefix to mirror"),
    flag("rev", "int", "Specify the kv revision to start to mirror", "0"),
    flag(
      "max-txn-ops",
      "uint",
      "Maximum number of operations permitted in a transaction during syncing updates.",
      "128",
    ),
    flag(
      "dest-prefix",
      "string",
      "destination prefix to mirror a prefix to a different prefix in the destination cluster",
    ),
    flag("no-dest-prefix", "bool", "mirror key-values to the root of the destination cluster"),
    flag("dest-cert", "string", "Identify secure client using this TLS certificate file for the destination cluster"),
    flag("dest-key", "string", "Identify secure client using this TLS key file"),
    flag("dest-cacert", "string", "Verify certificates of TLS enabled secure servers using this CA bundle"),
    flag("dest-insecure-transport", "bool", "Disable transport security for client connections", "true"),
    flag(
      "dest-user",
      "string",
      "Destination username[:password] for authentication (prompt if password is not supplied)",
    ),
    flag(
      "dest-password",
      "string",
      "Destination password for authentication (if this option is used, --user option shouldn't include password)",
    ),
  ],
  async run(session, operands) {
    const { values, io } = session;
    if (operands.length !== 1) throw new UsageError("make-mirror takes one destination argument");
    const ask = (): Promise<string> => io.askPassword("Destination Password: ");
    const user = await userOf(values.text("dest-user"), values.text("dest-password"), ask);
    const timeoutMs = parseDurationMs(values.text("command-timeout"))!;
    const destination = clusterAt(operands[0]!, values, {
      flagPrefix: "dest-",
      user,
      timeoutMs,
      program: "quorate make-mirror",
    });
    const cluster = await session.connect();
    const [prefix, given] = [values.text("prefix"), values.text("dest-prefix")];
    const isAtRoot = values.isTrue("no-dest-prefix");
    if (isAtRoot && given !== "") {
      throw new UsageError("`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one");
    }
    const destinationPrefix = isAtRoot ? "" : given || prefix;
    const mirror = new Mirror(storeOn(cluster), destination, {
      prefix,
      destinationPrefix,
      operationsMax: Number(values.integer("max-txn-ops")),
      unreachable: (side, reason) =>
        io.err(`The ${side} cannot be reached; trying again: ${withFlagNames(reason, PREFIXES[side])}\n`),
    });
    const report = setInterval(() => io.out(Buffer.from(`${mirror.count}\n`)), REPORT_MS);
    try {
      // etcdctl would mirror its own copies in a loop until the store is full.
      if (
        destinationPrefix.startsWith(prefix) &&
        (await isSameCluster(cluster, destination, mirror.retry.bind(mirror)))
      )
        throw new UsageError(SAME_CLUSTER);
      await mirror.run(Number(values.integer("rev")));
    } catch (error) {
      if (error instanceof CompactedError) {
        const text = "etcdserver: mvcc: required revision has been compacted";
        throw new CommandError(text, { cause: error });
      }
      // Exit with an error if a cluster is unavailable, where etcdctl would keep retrying silently.
      if (error instanceof UnavailableError) {
        throw new CommandError(withFlagNames(error.message, PREFIXES[mirror.failed ?? "source"]), {
          code: EXIT.badConnection,
        });
      }
      throw error;
    } finally {
      clearInterval(report);
      destination.close();
    }
  },
};

/**
 * The TTL of the lease that tests whether two connections lead to the same cluster. Long enough to survive a temporary
 * outage. Normally the lease is revoked immediately.
 */
const LEASE_SECONDS = 600;

/**
 * Returns whether two connections lead to the same cluster. Equal cluster IDs do not prove that: clusters started with
 * the same flags have the same ID, and so does a cluster restored from the other's snapshot. So if the IDs are equal, a
 * lease is granted through one connection and looked up through the other. No key is written.
 *
 * `retry` repeats a call until it succeeds or fails permanently. Rejects with StoreError.
 */
export async function isSameCluster(
  source: Cluster,
  destination: Cluster,
  retry: <Result>(side: Side, act: () => Promise<Result>) => Promise<Result>,
): Promise<boolean> {
  const here = await retry("source", () => lookUp(source, 1n));
  const there = await retry("destination", () => lookUp(destination, 1n));
  if (here.header!.clusterId !== there.header!.clusterId) return false;
  const { ID } = await retry("destination", () => destination.call(methods.leaseGrant, { TTL: LEASE_SECONDS }));
  const { TTL } = await retry("source", () => lookUp(source, ID));
  await destination.call(methods.leaseRevoke, { ID }).catch((error: unknown) => {
    // If the revocation fails, the lease expires on its own.
    if (!(error instanceof StoreError)) throw error;
  });
  return TTL >= 0;
}

/** Looks up a lease. The TTL in the response is -1 if the lease does not exist. */
function lookUp(cluster: Cluster, ID: bigint): Promise<LeaseTimeToLiveResponse> {
  return cluster.call(methods.leaseTimeToLive, { ID });
}
