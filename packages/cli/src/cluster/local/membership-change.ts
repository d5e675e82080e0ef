/**
 * Changes the members of a cluster of `quorate cluster up`, for `cluster add`, `remove`, `replace` and `resize`. change-executor.ts takes the
 * steps; the running `cluster up` starts and stops the processes, and is the only one that writes `cluster.json` (member-slots.ts).
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { type Change, planOf, type Seat } from "@quorate/health";
import { pause, Refusal, say } from "../confirmation-prompt.ts";
import { accessOf } from "../connection/connection-options.ts";
import { type Arrivals, corruptIdsIn, Reshaping, seatsIn } from "../membership/change-executor.ts";
import { lifetimeOf } from "../membership/join-token-command.ts";
import { type OptionValues, textOf, UsageError } from "../option-parser.ts";
import { directoryFlag, directoryOf, ownCommand, shownDirectory } from "../suggested-commands.ts";
import {
  type ClusterPlan,
  clientUrl,
  hasData,
  MEMBERS_MOST,
  type MemberPlan,
  PlanRefused,
  peerUrl,
  readPlan,
} from "./cluster-config.ts";
import { type ControlClient, controlOf, type Outcome } from "./control-api.ts";
import { ASIDE, freePlace, keptAside, listedAt, placesOf, withVacancy } from "./member-slots.ts";

export interface LocalWish {
  /** The names of those that should vote in the end. */
  readonly comes: readonly string[];
  /** The members that go. One that `comes` names as well gets a successor in its place. */
  readonly goes: readonly Seat[];
}

/** What a wish is made of. */
export interface LocalView {
  readonly plan: ClusterPlan;
  readonly seats: readonly Seat[];
  /** The name in the plan of the member that people name so: by its name, id or peer address. Any other word stays as it is. */
  nameFor(word: string): string;
  /** The member of this name; undefined if the cluster has none. */
  seatOf(name: string): Seat | undefined;
  /** It has run, and does not answer, has lost its directory, or has other data than the rest. */
  isLost(name: string): boolean;
}

/** An election may have to be waited for. */
const SETTLED_WITHIN_MS = 20_000;
const ASK_EVERY_MS = 200;

/** Throws {@link Refusal} if the directory has none. */
export function planIn(directory: string): ClusterPlan {
  try {
    const plan = readPlan(directory);
    if (plan !== null) return plan;
  } catch (error) {
    if (!(error instanceof PlanRefused)) throw error;
    throw new Refusal(error.message, { cause: error });
  }
  throw new Refusal(`there is no cluster in ${directory}; --data-dir says where it lives`);
}

/** Rejects with {@link Refusal} if no `cluster up` runs the directory's cluster. */
export async function runningIn(directory: string): Promise<ControlClient> {
  const control = await controlOf(directory);
  if (control === null) throw notRunning(directory);
  return control;
}

export function notRunning(directory: string): Refusal {
  const up = `${ownCommand()} cluster up${directoryFlag(directory)}`;
  return new Refusal(`the cluster in ${shownDirectory(directory)} is not running; start it with ${up}`);
}

/** The directory of the local cluster that a command for any cluster may mean: there is one, and no endpoints lead elsewhere. */
export function localDirectoryOf(values: OptionValues): string | null {
  const directory = directoryOf(values);
  if (!existsSync(join(directory, "cluster.json"))) return null;
  const given = textOf(values, "endpoints") ?? (process.env.ETCDCTL_ENDPOINTS || undefined);
  if (given === undefined) return directory;
  const ports = given
    .split(",")
    .map((each) => /^(?:http:\/\/)?(?:127\.0\.0\.1|localhost):(\d+)\/?$/.exec(each.trim())?.[1]);
  return placesOf(planIn(directory)).some(({ clientPort }) => ports.includes(String(clientPort))) ? directory : null;
}

/** Shows the plan, asks, and carries it out. Rejects with {@link UsageError} or {@link Refusal}. */
export async function reshapeLocally(values: OptionValues, wishOf: (view: LocalView) => LocalWish): Promise<void> {
  const waitMs = lifetimeOf({ wait: "5m", ...values }, "wait");
  const directory = directoryOf(values);
  const plan = planIn(directory);
  const control = await runningIn(directory);
  const reshaping = new Reshaping(await accessOf({ ...values, endpoints: plan.members.map(clientUrl).join() }));
  const report = await reshaping.look();
  const seats = seatsIn(report);
  const wish = wishOf(viewOf(plan, directory, seats, corruptIdsIn(report)));
  const coming = await placesFor(wish.comes, plan, seats);
  const change = { comes: coming.map(peerUrl), goes: wish.goes.map(({ id }) => id) };
  refuseTooMany(seats, change);

  const staying = seats.filter((seat) => !wish.goes.includes(seat));
  const newcomers = coming.filter((place) => listedAt(staying, place) === undefined);
  const leaving = plan.members.filter((place) => listedAt(staying, place) === undefined && hasData(directory, place));
  const remarks = [
    ...newcomers.map(
      ({ name, clientPort, peerPort }) => `${name} gets port ${clientPort} for clients and ${peerPort} for members.`,
    ),
    ...leaving.map(({ name }) => `The data of ${name} is moved to ${shownDirectory(join(directory, ASIDE))}.`),
  ];
  const arrivals = { ...byClusterUp(control, coming, newcomers), remarks };
  try {
    if (!(await reshaping.make(change, report, arrivals, values, waitMs))) return;
  } catch (error) {
    // A learner may have been taken back. If this fails, the next start of the cluster sees to it.
    if (values["dry-run"] !== true) await control.settle().catch(() => null);
    throw error;
  }
  await untilSettled(control);
  for (const { name } of leaving) {
    const kept = keptAside(directory, name).at(-1);
    if (kept !== undefined) say(`The old data of ${name} is kept in ${shownDirectory(kept)}, until you delete it.`);
  }
}

function viewOf(
  plan: ClusterPlan,
  directory: string,
  seats: readonly Seat[],
  corruptIds: readonly string[],
): LocalView {
  const places = placesOf(plan);
  const placeOf = (name: string): MemberPlan | undefined => places.find((each) => each.name === name);
  const seatOf = (name: string): Seat | undefined => {
    const place = placeOf(name);
    // Somebody may have added and started one by hand.
    return place === undefined ? seats.find((each) => each.name === name || each.id === name) : listedAt(seats, place);
  };
  const isNamed = (place: MemberPlan, word: string): boolean =>
    [listedAt(seats, place)?.id, peerUrl(place), peerUrl(place).replace("http://", "")].includes(word);
  return {
    plan,
    seats,
    seatOf,
    nameFor: (word) => (placeOf(word) ?? places.find((place) => isNamed(place, word)))?.name ?? word,
    isLost: (name) => {
      const [seat, place] = [seatOf(name), placeOf(name)];
      if (seat === undefined || (seat.isLearner && seat.name === "")) return false;
      return !seat.answers || corruptIds.includes(seat.id) || (place !== undefined && !hasData(directory, place));
    },
  };
}

/** Rejects with {@link UsageError} for a name that a new member cannot have. */
async function placesFor(names: readonly string[], plan: ClusterPlan, seats: readonly Seat[]): Promise<MemberPlan[]> {
  const places: MemberPlan[] = [];
  let planned = plan;
  for (const name of names) {
    const known = placesOf(plan).find((each) => each.name === name);
    if (known !== undefined && (plan.members.includes(known) || listedAt(seats, known) !== undefined)) {
      places.push(known);
      continue;
    }
    if (!/^[a-z][\w-]{0,31}$/i.test(name)) {
      throw new UsageError(
        `${JSON.stringify(name)} is no member, and no name for one: "cluster add" and "cluster remove" take names such as m4 for ` +
          "the cluster on this machine, a letter and up to 31 letters, digits, - and _",
      );
    }
    // The name is that of a directory, too, and some file systems tell no capitals.
    const taken = [
      ASIDE,
      ...planned.members.map((each) => each.name),
      ...places.map((each) => each.name),
      ...seats.map((each) => each.name),
    ];
    if (taken.some((each) => each.toLowerCase() === name.toLowerCase()))
      throw new UsageError(`the name ${name} is taken`);
    const place = await freePlace(planned, name);
    planned = withVacancy(planned, place);
    places.push(place);
  }
  return places;
}

function refuseTooMany(seats: readonly Seat[], change: Change): void {
  let count = seats.length;
  for (const { step } of planOf(seats, change).steps) {
    count += Number(step.kind === "add") - Number(step.kind === "remove");
    if (step.kind === "add" && count > MEMBERS_MOST) {
      throw new Refusal(`that makes ${count} members, and a cluster has at most ${MEMBERS_MOST}: remove one first`);
    }
  }
}

function byClusterUp(
  control: ControlClient,
  coming: readonly MemberPlan[],
  newcomers: readonly MemberPlan[],
): Arrivals {
  const started = new Set<string>();
  return {
    areInvited: false,
    expect: async () => {
      for (const place of newcomers) refuseUndone(await answerOf(control.reserve(place)));
    },
    start: async (url) => {
      const { name } = coming.find((place) => peerUrl(place) === url)!;
      refuseUndone(await answerOf(control.admit(name)));
      started.add(name);
    },
    follow: async () => {
      for (const outcome of await untilSettled(control)) if (started.has(outcome.name)) refuseUndone(outcome);
    },
  };
}

/** Resolves with whether each member runs. */
async function untilSettled(control: ControlClient): Promise<readonly Outcome[]> {
  for (const endMs = performance.now() + SETTLED_WITHIN_MS; performance.now() < endMs; await pause(ASK_EVERY_MS)) {
    const outcomes = await answerOf(control.settle());
    if (outcomes !== null) return outcomes;
  }
  throw new Refusal(`no member serves: "${ownCommand()} cluster status" tells why; then call this again`);
}

function refuseUndone({ name, isDone, text }: Outcome): void {
  if (!isDone) throw new Refusal(`${name} ${text}`);
}

/** Rejects with {@link Refusal} if `cluster up` gives none. */
export function answerOf<Answer>(asked: Promise<Answer>): Promise<Answer> {
  return asked.catch((error: Error) => {
    throw new Refusal(`quorate cluster up has not said what became of its members: ${error.message}`, { cause: error });
  });
}
