/**
 * How the plan of a local cluster follows its members. The cluster's own list is the truth, and `cluster.json` is changed after it:
 *
 *   nowhere ──reserved──▶ vacancy ──the cluster awaits it──▶ member
 *                            ▲                                 │
 *                            └── the cluster has removed it ───┘   its data goes to aside/ first
 *
 * A vacancy keeps a name and its ports, so a command that was interrupted finds them again, and a successor has those of its predecessor.
 */
import { existsSync, mkdirSync, readdirSync, renameSync } from "node:fs";
import { join } from "node:path";
import { freePort, portProblem } from "@quorate/local-cluster/free-ports";
import type { ListedMember } from "@quorate/local-cluster/member-probes";
import { type ClusterConfig, DEFAULT_CLIENT_PORTS, type MemberConfig, peerUrl } from "./cluster-config.ts";

/** The folder beside the members' directories that has the data of those that were removed. */
export const QUARANTINE_DIRECTORY = "aside";
const FIRST_OBSERVER_PORT = 2479;

/** Members and vacancies. */
export function slotsOf({ members, vacancies = [] }: ClusterConfig): MemberConfig[] {
  return [...members, ...vacancies];
}

/** The one of `members` that is at this place. */
export function listedAt<Member extends Pick<ListedMember, "peerUrls">>(
  members: readonly Member[],
  slot: MemberConfig,
): Member | undefined {
  return members.find(({ peerUrls }) => peerUrls.includes(peerUrl(slot)));
}

/** The plan with this vacancy, in place of whatever had its name. */
export function withVacancy(config: ClusterConfig, { name, clientPort, peerPort }: MemberConfig): ClusterConfig {
  const rest = without(config, name);
  return { ...rest, vacancies: [...rest.vacancies, { name, clientPort, peerPort }] };
}

/** The plan with this member, in place of whatever had its name. */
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

/** The first of m1, m2, ... that no member has. */
export function nextName({ members }: ClusterConfig): string {
  for (let number = 1; ; number++) {
    if (!members.some(({ name }) => name.toLowerCase() === `m${number}`)) return `m${number}`;
  }
}

/** Ports for a new member that nobody listens on: those that it had before, or else the next in the cluster's own manner. */
export async function freeSlot(config: ClusterConfig, name: string): Promise<MemberConfig> {
  const earlier = slotsOf(config).filter((each) => each.name === name);
  return firstFree(config, name, earlier, DEFAULT_CLIENT_PORTS);
}

/** The plan with the observers o1 to o`count`. Those that it has keep their ports. */
export async function withObservers(config: ClusterConfig, count: number): Promise<ClusterConfig> {
  const observers = (config.observers ?? []).slice(0, count);
  while (observers.length < count) {
    const defaultPorts = FIRST_OBSERVER_PORT + 2 * observers.length;
    observers.push(await firstFree({ ...config, observers }, `o${observers.length + 1}`, [], [defaultPorts]));
  }
  return { ...config, observers };
}

/** `earlier`: places of the plan that may be taken again. `defaultPorts`: the client ports to try if the members have the customary ones. */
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

/** Moves the directory of this name into aside/, and returns its new path; null if there is none. Throws the system's error. */
export function quarantine(directory: string, name: string): string | null {
  if (!existsSync(join(directory, name))) return null;
  mkdirSync(join(directory, QUARANTINE_DIRECTORY), { recursive: true, mode: 0o700 });
  const path = join(directory, QUARANTINE_DIRECTORY, `${new Date().toISOString().replaceAll(/[:-]/g, "")}-${name}`);
  renameSync(join(directory, name), path);
  return path;
}

/** Where the data of members of this name was set aside, the latest last. */
export function quarantinedPaths(directory: string, name: string): string[] {
  const aside = join(directory, QUARANTINE_DIRECTORY);
  const entries = existsSync(aside) ? readdirSync(aside).sort() : [];
  return entries.filter((entry) => entry.replace(/^[^-]*-/, "") === name).map((entry) => join(aside, entry));
}
