/** `quorate ctl snapshot` */

import type { StatusResponse } from "@quorate/api/messages";
import { type Cluster, methods, readEndpoints } from "@quorate/client/cluster";
import { ipsOf } from "@quorate/client/machine";
import type { Session } from "../../session/session.ts";
import { type CtlGroup, onlyOperand } from "../../session/session-command.ts";

import { MemberFailure, POLL_MS, saveSnapshot } from "../../session/snapshot-download.ts";

const EXAMPLES = `# Save snapshot to a given file
quorate ctl snapshot save /backup/etcd-snapshot.db

# Get snapshot from given address and save it to file
quorate ctl snapshot save --endpoints=127.0.0.1:3000 /backup/etcd-snapshot.db

# Get snapshot from given address with certificates
quorate ctl --endpoints=https://127.0.0.1:2379 --cacert=/etc/etcd/ca.crt --cert=/etc/etcd/etcd.crt --key=/etc/etcd/etcd.key snapshot save /backup/etcd-snapshot.db

# Get snapshot with certain user and password
quorate ctl --user=root --password=password123 snapshot save /backup/etcd-snapshot.db

# Get snapshot from given address with timeout
quorate ctl --endpoints=https://127.0.0.1:2379 --dial-timeout=20s snapshot save /backup/etcd-snapshot.db

# Save snapshot with desirable time format
quorate ctl snapshot save /mnt/backup/etcd/backup_$(date +%Y%m%d_%H%M%S).db`;

/**
 * The memory of the thread in which a member writes the snapshot. Exiting would not free it in time. It is set aside
 * for every endpoint, because a Service's name may lead to the member in this container.
 */
const MEMBER_THREAD_BYTES = 16 * 1024 * 1024;

export const snapshot: CtlGroup = {
  name: "snapshot",
  summary: "Manages etcd node snapshots",
  examples: EXAMPLES,
  commands: [
    {
      name: "save",
      operands: "<filename>",
      summary: "Stores an etcd node backend snapshot to a given file",
      examples: EXAMPLES,
      async run(session, operands) {
        const path = onlyOperand(operands, "snapshot save expects one argument <filename>");
        session.io.memory?.require(MEMBER_THREAD_BYTES);

        const version = await saveFromAny(session, path);
        const server = version === "" ? "" : `Server version ${version}\n`;
        session.io.out(Buffer.from(`Snapshot saved at ${path}\n${server}`));
      },
    },
  ],
};

/**
 * Saves a snapshot from the best reachable endpoint, and falls back to the next one on failure. --command-timeout, if
 * given, covers all attempts together. Resolves and rejects like {@link saveSnapshot}, with the last member's error.
 */
async function saveFromAny(session: Session, path: string): Promise<string> {
  const cluster = await session.connect();
  const limitMs = session.values.isSet("command-timeout") ? cluster.timeoutMs : Number.POSITIVE_INFINITY;
  const deadlineMs = performance.now() + limitMs;
  const saveFrom = (source: Cluster): Promise<string> => saveSnapshot(source, path, deadlineMs - performance.now());

  const left = session.values.text("endpoints").split(",");
  if (left.length === 1) {
    // The snapshot's own attempt reports a failure, after a longer wait.
    if (await hasSeveralAddresses(left[0]!)) await statusOfBest(cluster, Math.min(limitMs, POLL_MS)).catch(() => {});
    return saveFrom(cluster);
  }
  let failure: unknown = null;
  while (left.length > 0 && performance.now() < deadlineMs) {
    const chosen = await bestOf(session, left);
    if (chosen === null) break;
    const { endpoint, connection, hasLeader } = chosen;
    left.splice(left.indexOf(endpoint), 1);
    if (!hasLeader) session.io.err(`${endpoint} has no leader or is not a voter, so its data may be stale\n`);
    try {
      return await saveFrom(connection);
    } catch (error) {
      if (!(error instanceof MemberFailure)) throw error;
      failure = error;
      if (left.length > 0) session.io.err(`no snapshot from ${endpoint}: ${error.message}\n`);
    } finally {
      connection.close();
    }
  }
  if (failure !== null) throw failure;
  // No endpoint was reachable, so make one last attempt over all endpoints. A restarting member may be back in time;
  // otherwise the attempt reports each endpoint's error.
  return saveFrom(cluster);
}

async function hasSeveralAddresses(endpoint: string): Promise<boolean> {
  try {
    const { host, path } = readEndpoints(endpoint)[0]!;
    return path === null && (await ipsOf(host)).length > 1;
  } catch {
    // Connecting reports a malformed endpoint or a failed lookup.
    return false;
  }
}

/** Returns the status of the member at one endpoint. If it has no leader, first tries the name's other addresses. */
async function statusOfBest(cluster: Cluster, timeoutMs?: number): Promise<StatusResponse> {
  const status = await cluster.call(methods.status, {}, { timeoutMs });
  if (status.leader !== 0n || cluster.addressCount === 1) return status;
  return cluster.call({ ...methods.status, isLocal: false }, {}, { timeoutMs, mayLackLeader: true });
}

interface Choice {
  readonly endpoint: string;
  /** The connection to the chosen member, which the caller must close. */
  readonly connection: Cluster;
  /**
   * True if the member is a voter and has a leader. Such a member is preferred, because a partitioned member might have
   * stale data.
   */
  readonly hasLeader: boolean;
}

/**
 * Returns the first responding voter that has a leader, or else the member with the highest applied index. Returns null
 * if no member responds.
 */
async function bestOf(session: Session, endpoints: readonly string[]): Promise<Choice | null> {
  const connections = await Promise.all(endpoints.map((endpoint) => session.connectTo(endpoint).catch(() => null)));
  const others: (Choice & { readonly appliedIndex: number })[] = [];
  const asked = connections.map(async (connection, at): Promise<Choice> => {
    if (connection === null) throw new Error("it is no address");
    const { leader, isLearner, raftAppliedIndex } = await statusOfBest(connection);
    const choice = { endpoint: endpoints[at]!, connection, hasLeader: leader !== 0n && !isLearner };
    if (choice.hasLeader) return choice;
    others.push({ ...choice, appliedIndex: raftAppliedIndex });
    throw new Error("it has no leader, or no vote");
  });
  const chosen = await Promise.any(asked).catch(
    () => others.sort((a, b) => b.appliedIndex - a.appliedIndex)[0] ?? null,
  );
  for (const each of connections) if (each !== chosen?.connection) each?.close();
  return chosen;
}
