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
import type { Listed } from "@quorate/local-cluster/member-probes";
import { type ClusterPlan, CUSTOMARY_CLIENT_PORTS, type MemberPlan, peerUrl } from "./cluster-config.ts";

/** The folder beside the members' directories that has the data of those that were removed. */
export const ASIDE = "aside";
const FIRST_OBSERVER_PORT = 2479;

/** Members and vacancies. */
export function placesOf({ members, vacancies = [] }: ClusterPlan): MemberPlan[] {
  return [...members, ...vacancies];
}

/** The one of `members` that is at this place. */
export function listedAt<Member extends Pick<Listed, "peerUrls">>(
  members: readonly Member[],
  place: MemberPlan,
): Member | undefined {
  return members.find(({ peerUrls }) => peerUrls.includes(peerUrl(place)));
}

/** The plan with this vacancy, in place of whatever had its name. */
export function withVacancy(plan: ClusterPlan, { name, clientPort, peerPort }: MemberPlan): ClusterPlan {
  const rest = without(plan, name);
  return { ...rest, vacancies: [...rest.vacancies, { name, clientPort, peerPort }] };
}

/** The plan with this member, in place of whatever had its name. */
export function withMember(
  plan: ClusterPlan,
  { name, clientPort, peerPort }: MemberPlan,
  isLearner: boolean,
): ClusterPlan {
  const rest = without(plan, name);
  const member = { name, clientPort, peerPort, ...(isLearner ? { isLearner } : {}) };
  const members = [...rest.members, member].sort((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));
  return { ...rest, members };
}

function without(plan: ClusterPlan, name: string): ClusterPlan & Required<Pick<ClusterPlan, "vacancies">> {
  const isOther = (each: MemberPlan): boolean => each.name !== name;
  return { ...plan, members: plan.members.filter(isOther), vacancies: (plan.vacancies ?? []).filter(isOther) };
}

/** The first of m1, m2, ... that no member has. */
export function nextName({ members }: ClusterPlan): string {
  for (let number = 1; ; number++) {
    if (!members.some(({ name }) => name.toLowerCase() === `m${number}`)) return `m${number}`;
  }
}

/** Ports for a new member that nobody listens on: those that it had before, or else the next in the cluster's own manner. */
export async function freePlace(plan: ClusterPlan, name: string): Promise<MemberPlan> {
  const earlier = placesOf(plan).filter((each) => each.name === name);
  return firstFree(plan, name, earlier, CUSTOMARY_CLIENT_PORTS);
}

/** The plan with the observers o1 to o`count`. Those that it has keep their ports. */
export async function withObservers(plan: ClusterPlan, count: number): Promise<ClusterPlan> {
  const observers = (plan.observers ?? []).slice(0, count);
  while (observers.length < count) {
    const customary = FIRST_OBSERVER_PORT + 2 * observers.length;
    observers.push(await firstFree({ ...plan, observers }, `o${observers.length + 1}`, [], [customary]));
  }
  return { ...plan, observers };
}

/** `earlier`: places of the plan that may be taken again. `customary`: the client ports to try if the members have the customary ones. */
async function firstFree(
  plan: ClusterPlan,
  name: string,
  earlier: readonly MemberPlan[],
  customary: readonly number[],
): Promise<MemberPlan> {
  const others = [...placesOf(plan), ...(plan.observers ?? [])].filter((each) => !earlier.includes(each));
  const used = others.flatMap(({ clientPort, peerPort }) => [clientPort, peerPort]);
  const isCustomary = plan.members.every(({ clientPort }) => CUSTOMARY_CLIENT_PORTS.includes(clientPort));
  const next = isCustomary ? customary : [Math.max(...used) + 1];
  const candidates = [...earlier, ...next.map((clientPort) => ({ name, clientPort, peerPort: clientPort + 1 }))];
  const isFree = async (port: number): Promise<boolean> =>
    port < 65536 && !used.includes(port) && (await portProblem(port)) === null;
  for (;;) {
    const place = candidates.shift() ?? { name, clientPort: await freePort(), peerPort: await freePort() };
    if ((await isFree(place.clientPort)) && (await isFree(place.peerPort))) return place;
  }
}

/** Moves the directory of this name into aside/, and returns its new path; null if there is none. Throws the system's error. */
export function setAside(directory: string, name: string): string | null {
  if (!existsSync(join(directory, name))) return null;
  mkdirSync(join(directory, ASIDE), { recursive: true, mode: 0o700 });
  const path = join(directory, ASIDE, `${new Date().toISOString().replaceAll(/[:-]/g, "")}-${name}`);
  renameSync(join(directory, name), path);
  return path;
}

/** Where the data of members of this name was set aside, the latest last. */
export function keptAside(directory: string, name: string): string[] {
  const aside = join(directory, ASIDE);
  const entries = existsSync(aside) ? readdirSync(aside).sort() : [];
  return entries.filter((entry) => entry.replace(/^[^-]*-/, "") === name).map((entry) => join(aside, entry));
}
