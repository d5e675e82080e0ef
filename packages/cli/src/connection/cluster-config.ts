/**
 * The configuration of a local cluster (the development cluster of `quorate cluster up`): its members' names, ports and
 * directories. It is stored in `cluster.json` next to the members' data, so that the next `cluster up` restarts the
 * same cluster.
 *
 *   quorate-cluster.etcd/
 *     cluster.json      this configuration
 *     control.json      the port and secret of the running `cluster up` process (control-api.ts)
 *     m1/ m2/ m3/       the members' data directories
 *     o1.observer/      the data directory of an observer; no member can have such a name
 *     aside/            the data directories of removed members (member-slots.ts)
 *
 * Guarantees, once the cluster has formed (all members have been ready at the same time), which
 * tests/cluster-command.test.ts and tests/local-cluster-changes.test.ts check:
 * - Ports never change, because the members identify each other by peer URL.
 * - A member that has lost its data is never restarted. It has forgotten its votes and the entries that it had
 *   acknowledged, so it could help to elect a second leader or undo acknowledged writes.
 */

import { randomBytes } from "node:crypto";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { hasMajority, PRESUMED_WITNESS, quorumText } from "@quorate/health";
import { NodeDisk } from "@quorate/host/system/disk";
import { exists, isSystemError } from "@quorate/host/system/file-lookup";
import { isSwapUnfinished } from "@quorate/lifecycle/directory/swap";
import { initialClusterOf, memberFlags } from "@quorate/local-cluster/member-flags";
import type { ListedMember } from "@quorate/local-cluster/member-probes";
import { type Disk, writeFileDurably } from "@quorate/platform";
import { decodeText } from "@quorate/platform/text-decoding";
import { CommandError } from "../command/errors.ts";
import { directoryFlag, ownCommand } from "./suggested-commands.ts";

export interface MemberConfig {
  readonly name: string;
  readonly clientPort: number;
  readonly peerPort: number;
  /** True if the member has not been promoted to a voter yet. Default false. */
  readonly isLearner?: boolean;
}

export interface ClusterConfig {
  readonly token: string;
  readonly members: readonly MemberConfig[];
  /** True once all members have been ready at the same time. */
  readonly hasFormed: boolean;
  /** The reserved names and ports of members that were removed or are about to be added. Default: none. */
  readonly vacancies?: readonly MemberConfig[];
  /** The cluster's observers. Default: none. */
  readonly observers?: readonly MemberConfig[];
}

export const MEMBERS_MAX = 7;
/**
 * The maximum number of observers in a cluster of `quorate cluster up`. Each observer is a process with a full copy of
 * the data.
 */
export const OBSERVERS_MAX = 16;
export const MEMBERS_DEFAULT = 3;
const HOST = "127.0.0.1";

/**
 * The client ports from etcd's Procfile, continued in the same pattern. The seventh is 12379, because 72379 is not a
 * valid port. The peer port is always the client port plus one.
 */
export const DEFAULT_CLIENT_PORTS: readonly number[] = [2379, 22379, 32379, 42379, 52379, 62379, 12379];

/**
 * Returns the configuration of a new cluster. Its members get consecutive port pairs starting at `basePort`, or the
 * default ports if `basePort` is undefined. `basePort` must not be 0.
 */
export function newClusterConfig(memberCount: number, basePort: number | undefined): ClusterConfig {
  const clientPorts = DEFAULT_CLIENT_PORTS.slice(0, memberCount).map((port, i) =>
    basePort === undefined ? port : basePort + 2 * i,
  );
  return newClusterConfigOnPorts(clientPorts.flatMap((port) => [port, port + 1]));
}

/** Returns the configuration of a new cluster on the given ports, two for each member. */
export function newClusterConfigOnPorts(ports: readonly number[]): ClusterConfig {
  const members = Array.from({ length: ports.length / 2 }, (_, i): MemberConfig => {
    return { name: `m${i + 1}`, clientPort: ports[2 * i]!, peerPort: ports[2 * i + 1]! };
  });
  return { token: `quorate-${randomBytes(8).toString("hex")}`, members, hasFormed: false };
}

/**
 * Reads `cluster.json` from `directory`. Returns null if the directory is missing or empty. Throws
 * {@link CommandError}.
 */
export function readClusterConfig(directory: string): ClusterConfig | null {
  try {
    return configIn(directory);
  } catch (cause) {
    if (!isSystemError(cause)) throw cause;
    throw new CommandError(`cannot use ${directory}: ${cause.message}`, { cause });
  }
}

function configIn(directory: string): ClusterConfig | null {
  const file = configFile(directory);
  if (!exists(file)) {
    if (exists(directory) && !statSync(directory).isDirectory()) {
      throw new CommandError(`${directory} is no directory; choose another --data-dir`);
    }
    if (exists(directory) && readdirSync(directory).length > 0) {
      throw new CommandError(
        `${directory} is not empty and has no cluster.json, so it is no cluster of this command; choose another --data-dir`,
      );
    }
    return null;
  }
  try {
    return planOf(JSON.parse(decodeText(readFileSync(file))));
  } catch (error) {
    const problem = (error as Error).message;
    throw new CommandError(`cannot read ${file} (${problem}); repair it, or choose another --data-dir`, {
      cause: error,
    });
  }
}

export function writeClusterConfig(directory: string, config: ClusterConfig): void {
  try {
    const disk = new NodeDisk();
    makeDirectory(disk, directory);
    writeFileDurably(disk, configFile(directory), `${JSON.stringify({ format: 1, ...config }, null, 2)}\n`);
  } catch (error) {
    throw new CommandError(`cannot use ${directory}: ${(error as Error).message}`, { cause: error });
  }
}

/**
 * Durably creates a directory. Avoids the `recursive` option of mkdir, which never returns on a file system that does not allow
 * new directories (/proc).
 */
function makeDirectory(disk: Disk, directory: string): void {
  if (exists(directory)) return;
  makeDirectory(disk, dirname(directory));
  disk.makeDirectory(directory);
  try {
    disk.syncDirectory(dirname(directory));
  } catch (error) {
    // A user may be allowed to write to a directory but not to read it, and then cannot fsync it.
    if ((error as NodeJS.ErrnoException).code !== "EACCES") throw error;
  }
}

/**
 * Throws {@link CommandError} if the flags contradict the existing cluster, or if the members that still have
 * their data are not a quorum, even with the vote of a witness. Returns a warning instead if a member has to start
 * before the cluster can be recovered, and otherwise null.
 */
export function checkAgainst(
  config: ClusterConfig,
  directory: string,
  asked: { readonly memberCount: number | undefined; readonly basePort: number | undefined },
  hasWitness = false,
): string | null {
  const count = config.members.length;
  const instead = "leave the flag out, or choose another --data-dir";
  if (asked.memberCount !== undefined && asked.memberCount !== count) {
    const change = '"cluster add" and "cluster remove" change that while it runs';
    throw new CommandError(
      `the cluster in ${directory} has ${count} members, not ${asked.memberCount}: ${instead}; ${change}`,
    );
  }
  const slots = [...config.members, ...(config.vacancies ?? [])];
  const first = (slots.find(({ name }) => name === "m1") ?? slots[0]!).clientPort;
  if (asked.basePort !== undefined && asked.basePort !== 0 && asked.basePort !== first) {
    throw new CommandError(
      `the cluster in ${directory} has its ports from ${first} on, not from ${asked.basePort}: ${instead}`,
    );
  }
  if (!config.hasFormed) return null;
  const memberStates = config.members.map((each) => ({
    ...each,
    isLearner: each.isLearner === true,
    isReachable: hasData(directory, each),
    witness: hasWitness ? PRESUMED_WITNESS : undefined,
  }));
  if (hasMajority(memberStates)) return null;
  const lost = memberStates.filter(({ isReachable }) => !isReachable).map(({ name }) => name);
  const command = (words: string): string => `${ownCommand()} cluster ${words}${directoryFlag(directory)}`;
  const way =
    lost.length < count
      ? `recover from the remaining data: ${command("rescue")}`
      : `choose another --data-dir, or restore a backup: ${command("restore BACKUP")}`;
  const problem = `the data of ${lost.join(" and ")} is gone from ${directory}, so ${quorumText(memberStates)}`;
  // Only its start finishes a member's interrupted swap, and a rescue is rejected until then.
  const swapping = config.members.find(({ name }) => isSwapUnfinished(join(directory, name), new NodeDisk()));
  if (swapping === undefined) throw new CommandError(`${problem}. Put it back, or ${way}`);
  const start = `Starting ${swapping.name} anyway, so that it finishes replacing its files`;
  return `${problem}. ${start}. If the cluster then keeps waiting, stop this command and ${way}`;
}

/**
 * True if the member's data directory has data. That includes data that a disaster recovery (`cluster rescue` or
 * `restore`) has prepared there, which will replace `member/` at the member's next start.
 */
export function hasData(directory: string, { name }: MemberConfig): boolean {
  try {
    return readdirSync(join(directory, name)).some((entry) => entry.startsWith("member"));
  } catch (error) {
    // If the directory is unreadable, start the member anyway, so that it reports the error.
    return (error as NodeJS.ErrnoException).code !== "ENOENT";
  }
}

/**
 * Returns the flags of `quorate serve` (and of etcd) for `member`. `listed` is the cluster's current member list, which
 * the flags of a joining member must match.
 */
export function flagsOf(
  config: ClusterConfig,
  member: MemberConfig,
  directory: string,
  listed?: readonly ListedMember[],
): string[] {
  const { name } = member;
  const own = { name, dataDirectory: join(directory, name), clientUrl: clientUrl(member), peerUrl: peerUrl(member) };
  const planned = config.members.map((each) => ({ name: each.name, peerUrl: peerUrl(each) }));
  const all = listed?.flatMap(({ peerUrls }, i) =>
    peerUrls.map((url) => planned.find((each) => each.peerUrl === url) ?? { name: `other.${i}`, peerUrl: url }),
  );
  const flags = memberFlags(own, initialClusterOf(all ?? planned), config.hasFormed ? "existing" : "new");
  return [...flags, `--initial-cluster-token=${config.token}`];
}

/** Returns the flags of `quorate serve --observer` for an observer that replicates from the cluster's members. */
export function observerFlagsOf(config: ClusterConfig, observer: MemberConfig, directory: string): string[] {
  const { name } = observer;
  const dataDirectory = join(directory, `${name}.observer`);
  const own = { name, dataDirectory, clientUrl: clientUrl(observer), peerUrl: peerUrl(observer) };
  const members = initialClusterOf(config.members.map((each) => ({ name: each.name, peerUrl: peerUrl(each) })));
  return memberFlags(own, members, "existing");
}

export function clientUrl(member: MemberConfig): string {
  return `http://${HOST}:${member.clientPort}`;
}

export function peerUrl(member: MemberConfig): string {
  return `http://${HOST}:${member.peerPort}`;
}

/** Returns the client addresses in the format of etcdctl's --endpoints. */
export function endpointsOf(config: Pick<ClusterConfig, "members">): string {
  return config.members.map((member) => `${HOST}:${member.clientPort}`).join(",");
}

function configFile(directory: string): string {
  return join(directory, "cluster.json");
}

/** Validates the parsed contents of `cluster.json`. Throws a plain Error that names the problem. */
function planOf(content: unknown): ClusterConfig {
  const { format, token, members, hasFormed, vacancies, observers } = (content ?? {}) as Record<string, unknown>;
  if (format !== 1) throw new Error(`format is ${JSON.stringify(format)}, not 1`);
  if (typeof token !== "string" || token === "") throw new Error("token is missing");
  if (typeof hasFormed !== "boolean") throw new Error("hasFormed is missing");
  if (!Array.isArray(members) || members.length < 1 || members.length > MEMBERS_MAX) {
    throw new Error(`members is not a list of 1 to ${MEMBERS_MAX}`);
  }
  if (vacancies !== undefined && !Array.isArray(vacancies)) throw new Error("vacancies is not a list");
  if (observers !== undefined && !Array.isArray(observers)) throw new Error("observers is not a list");
  return {
    token,
    hasFormed,
    members: members.map(memberOf),
    ...(vacancies === undefined ? {} : { vacancies: vacancies.map(memberOf) }),
    ...(observers === undefined ? {} : { observers: observers.map(memberOf) }),
  };
}

function memberOf(content: unknown): MemberConfig {
  const { name, clientPort, peerPort, isLearner } = (content ?? {}) as Record<string, unknown>;
  if (typeof name !== "string" || !/^[\w-]+$/.test(name)) throw new Error("a member has no name");
  const isPort = (port: unknown): port is number => Number.isInteger(port) && Number(port) > 0 && Number(port) < 65536;
  if (!isPort(clientPort) || !isPort(peerPort)) throw new Error(`the ports of ${name} are no ports`);
  return { name, clientPort, peerPort, ...(isLearner === true ? { isLearner } : {}) };
}
