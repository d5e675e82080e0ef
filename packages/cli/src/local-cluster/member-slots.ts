/**
 * Manages the member slots of the cluster that `quorate cluster up` runs. A slot is a member's name and ports. The
 * cluster's member list is the source of truth, and `cluster.json` is updated to match it:
 *
 *   no slot ──reserved──▶ vacancy ──added to the member list──▶ member
 *                            ▲                                    │
 *                            └──── removed from the cluster ──────┘   the member's data is first moved to aside/
 *
 * A vacancy is a slot without a member. It lets a rerun of an interrupted command find the same name and ports. It also
 * lets a replacement member reuse the name and ports of the old member.
 */
import { mkdirSync, readdirSync, renameSync } from "node:fs";
import { join } from "node:path";
import { exists } from "@quorate/host/system/file-lookup";
import { freePort, portProblem } from "@quorate/local-cluster/free-ports";
import type { ListedMember } from "@quorate/local-cluster/member-probes";
import { type ClusterConfig, DEFAULT_CLIENT_PORTS, type MemberConfig, peerUrl } from "../connection/cluster-config.ts";

/** The directory, next to the members' data directories, that holds the data of removed members. */
export const QUARANTINE_DIRECTORY = "aside";
const FIRST_OBSERVER_PORT = 2479;

/** Returns all member slots (name and ports): those of current members, and the vacant slots. */
export function slotsOf({ members, vacancies = [] }: ClusterConfig): MemberConfig[] {
  return [...members, ...vacancies];
}

/** Returns the entry of `members` that has this slot's peer URL. */
export function listedAt<Member extends Pick<ListedMember, "peerUrls">>(
  members: readonly Member[],
  slot: MemberConfig,
): Member | undefined {
  return members.find(({ peerUrls }) => peerUrls.includes(peerUrl(slot)));
}

/**
 * Returns the configuration with this name and these ports reserved as a vacant slot, which replaces any slot of the
 * same name.
 */
export function withVacancy(config: ClusterConfig, { name, clientPort, peerPort }: MemberConfig): ClusterConfig {
  const rest = without(config, name);
  return { ...rest, vacancies: [...rest.vacancies, { name, clientPort, peerPort }] };
}

/** Returns the configuration with this member, which replaces any slot of the same name. */
export function withMember(
  config: ClusterConfig,
  { name, clientPort, peerPort }: MemberConfig,
  isLearner: boolean,
): ClusterConfig {
  const rest = without(config, name);
  const member = { name, clientPort, peerPort, ...(isLearner ? { isLearner } : {}) };
  const members = [...rest.members, member].sort((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));
  return { ...rest, members };
}

function without(config: ClusterConfig, name: string): ClusterConfig & Required<Pick<ClusterConfig, "vacancies">> {
  const isOther = (each: MemberConfig): boolean => each.name !== name;
  return { ...config, members: config.members.filter(isOther), vacancies: (config.vacancies ?? []).filter(isOther) };
}

/** Returns the first unused name of m1, m2, ... */
export function nextName({ members }: ClusterConfig): string {
  for (let number = 1; ; number++) {
    if (!members.some(({ name }) => name.toLowerCase() === `m${number}`)) return `m${number}`;
  }
}

/**
 * Returns a name and free ports for a new member. The ports are those that the name had before, or else the next ones
 * in the cluster's numbering scheme.
 */
export async function freeSlot(config: ClusterConfig, name: string): Promise<MemberConfig> {
  const earlier = slotsOf(config).filter((each) => each.name === name);
  return firstFree(config, name, earlier, DEFAULT_CLIENT_PORTS);
}

/** Returns the configuration with `count` observers, named o1, o2 and so on. Existing observers keep their ports. */
export async function withObservers(config: ClusterConfig, count: number): Promise<ClusterConfig> {
  const observers = (config.observers ?? []).slice(0, count);
  while (observers.length < count) {
    const defaultPorts = FIRST_OBSERVER_PORT + 2 * observers.length;
    observers.push(await firstFree({ ...config, observers }, `o${observers.length + 1}`, [], [defaultPorts]));
  }
  return { ...config, observers };
}

/**
 * Returns the first slot (a member's name and ports) whose ports are free. The slots in `earlier` are tried first. If
 * all members use default ports, the client ports in `defaultPorts` are tried next.
 */
async function firstFree(
  config: ClusterConfig,
  name: string,
  earlier: readonly MemberConfig[],
  defaultPorts: readonly number[],
): Promise<MemberConfig> {
  const others = [...slotsOf(config), ...(config.observers ?? [])].filter((each) => !earlier.includes(each));
  const used = others.flatMap(({ clientPort, peerPort }) => [clientPort, peerPort]);
  const usesDefaultPorts = config.members.every(({ clientPort }) => DEFAULT_CLIENT_PORTS.includes(clientPort));
  const next = usesDefaultPorts ? defaultPorts : [Math.max(...used) + 1];
  const candidates = [...earlier, ...next.map((clientPort) => ({ name, clientPort, peerPort: clientPort + 1 }))];
  const isFree = async (port: number): Promise<boolean> =>
    port < 65536 && !used.includes(port) && (await portProblem(port)) === null;
  for (;;) {
    const slot = candidates.shift() ?? { name, clientPort: await freePort(), peerPort: await freePort() };
    if ((await isFree(slot.clientPort)) && (await isFree(slot.peerPort))) return slot;
  }
}

/**
 * Moves the member's data directory into aside/, and returns the new path. Returns null if the member has no data
 * directory. Throws file system errors.
 */
export function quarantine(directory: string, name: string): string | null {
  if (!exists(join(directory, name))) return null;
  mkdirSync(join(directory, QUARANTINE_DIRECTORY), { recursive: true, mode: 0o700 });
  const path = join(directory, QUARANTINE_DIRECTORY, `${new Date().toISOString().replaceAll(/[:-]/g, "")}-${name}`);
  renameSync(join(directory, name), path);
  return path;
}

/**
 * Returns the old data directories that were moved into aside/ when members with this name were removed, oldest first.
 */
export function quarantinedPaths(directory: string, name: string): string[] {
  const aside = join(directory, QUARANTINE_DIRECTORY);
  const entries = exists(aside) ? readdirSync(aside).sort() : [];
  return entries.filter((entry) => entry.replace(/^[^-]*-/, "") === name).map((entry) => join(aside, entry));
}
