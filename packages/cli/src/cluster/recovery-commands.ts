/**
 * `quorate cluster rescue` and `restore`: a new cluster takes the place of the one whose member is on this machine, with the best copy
 * that is left or with a backup. Both work on files and on the members' peer ports, because a cluster without a majority logs nobody in.
 * server/src/recovery/site.ts does the work.
 */
import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { arithmetic, hasMajority, placeOf } from "@quorate/health";
import type { Member } from "@quorate/membership";
import { directoryWithData } from "@quorate/server/authority";
import type { Copy, Founding, Roster, Sighting, Site } from "@quorate/server/recovery";
import { CONSENT_OPTIONS, isToBeDone, pause, Refusal, say, stepsText } from "./consent.ts";
import { type ControlClient, controlOf } from "./control.ts";
import { DIRECTORY_DEFAULT, directoryFlag, ownCommand, shellWord } from "./own-command.ts";
import { peerUrl as peerUrlOf, readPlan } from "./plan.ts";
import { copyText, MUTE, memberName, missingText, ranked, refuseBetter } from "./recovery-plan.ts";
import { type OptionTable, type OptionValues, optionsText, readOptionsAndNames, textOf, UsageError } from "./usage.ts";

export const RECOVERY_OPTIONS: OptionTable = {
  ...CONSENT_OPTIONS,
  "data-dir": {
    type: "string",
    value: "DIR",
    help: "The data directory of the member on this machine, or that of cluster up. Default: $ETCD_DATA_DIR, or the one that is found.",
  },
  "wal-dir": { type: "string", value: "DIR", help: "Where its log is, if it was started with --wal-dir." },
  address: { type: "string", value: "ADDRESS", help: "On a machine without a member: as for quorate serve." },
  "peer-url": {
    type: "string",
    value: "URL",
    help: "On a machine without a member, instead: where other members will find it.",
  },
  cacert: {
    type: "string",
    value: "FILE",
    help: "With certificates of your own: the authority of the members' peer ports.",
  },
  cert: { type: "string", value: "FILE", help: "A certificate that these ports let in." },
  key: { type: "string", value: "FILE", help: "The key of that certificate." },
  help: { type: "boolean", short: "h" },
};

const REST = `    Run it on the machine of one member, which may go on running. Other members that run come along by themselves, and every
    member keeps its old files in aside/ of its data directory. Revisions are raised, so that clients' watches read anew.

Flags:
${optionsText(RECOVERY_OPTIONS)}
Exit codes: 0 the new cluster serves, or is ready to be started; 1 it is not, and it says why; 2 arguments that make no sense.
`;

const RESCUE_HELP = `Usage:

  quorate cluster rescue [COPY...] [flags]
    Go on after most members are gone for good, with the newest of the data here and the COPYs: data directories of other
    members, and snapshots. Members that return later end, and keep their data.
${REST}`;

const RESTORE_HELP = `Usage:

  quorate cluster restore BACKUP [flags]
    Put a new cluster with the contents of BACKUP, a snapshot or a data directory, in the place of the one that is there.
${REST}`;

/** More than a cluster writes between two backups. */
const RAISED_BY = 1_000_000_000;
/** More than any cluster writes, and few enough to stay below 2^53 for two centuries. */
const REVISIONS_PER_MS = 1000;
const SERVING_WITHIN_MS = 10 * 60_000;
/** Members that have lost their majority know it after an election timeout. */
const LEADERLESS_WITHIN_MS = 10_000;
const LOOK_EVERY_MS = 200;

/** Where a command works. */
interface Here {
  readonly site: Site;
  readonly values: OptionValues;
  readonly isRunning: boolean;
  /** What the member here last wrote down; null if there is none. */
  readonly roster: Roster | null;
  /** For a cluster of `cluster up`: its folder, and the data directories of all its members by their peer URLs. */
  readonly local: {
    readonly directory: string;
    readonly members: ReadonlyMap<string, LocalMember>;
    /** Null if `cluster up` does not run. */
    readonly control: ControlClient | null;
  } | null;
}

interface LocalMember {
  readonly name: string;
  readonly dataDirectory: string;
}

/** Both resolve with the exit code, and reject with {@link UsageError} or {@link Refusal}. */
export function rescueCommand(args: readonly string[]): Promise<number> {
  return run(args, RESCUE_HELP, () => rescue);
}

export function restoreCommand(args: readonly string[]): Promise<number> {
  return run(args, RESTORE_HELP, (names) => {
    if (names.length !== 1) throw new UsageError("name one backup");
    return restore;
  });
}

async function rescue(here: Here, paths: readonly string[]): Promise<void> {
  const { site } = here;
  if (here.roster !== null && (await hasLeaderStill(here, here.roster))) return;
  const ownPath = resolve(site.config.dataDirectory);
  const localPaths = [...(here.local?.members.values() ?? [])]
    .map(({ dataDirectory }) => dataDirectory)
    .filter(existsSync);
  const otherPaths = [...new Set([...localPaths, ...paths])].filter((path) => resolve(path) !== ownPath);
  const own = site.hasMember ? await readOrTell(site) : null;
  const copies = own === null ? [] : [own];
  for (const path of otherPaths) {
    if (!existsSync(path)) throw new Refusal(`there is no ${path}`);
    const copy = await readOrTell(site, path);
    if (copy !== null) copies.push(copy);
  }
  const reference = copies.find(({ roster }) => roster !== null) ?? copies[0];
  if (reference === undefined) {
    throw new Refusal(
      "there is no data to go on with: name copies of members' data directories or snapshots, or give --data-dir",
    );
  }
  const order = ranked(copies, reference);
  const best = order[0]!;
  // The newest list of members, with the id of the one here.
  const listed = order.find(({ roster }) => roster !== null)?.roster ?? here.roster;
  const old = listed === null ? null : { ...listed, memberId: (own?.roster ?? here.roster)?.memberId ?? 0n };
  await refuseSecondSuccessor(site, old);
  if (site.isSuperseded) {
    throw new Refusal(
      `another cluster has gone on without ${ownPath}; if that one is lost as well, "cluster restore" takes this data`,
    );
  }
  if (old !== null && (await hasLeaderStill(here, old, own !== null && here.local === null && !site.isForgetful)))
    return;
  if (old !== null && here.local !== null) refuseIfStartable(here.local, old, copies);
  const running = old === null ? [] : await site.look(old);
  refuseBetter(running, best);
  const founding = foundingOf(here, { by: "rescue", copy: best, old }, running, copies);
  if (!here.isRunning && running.length === 0) {
    const caller = await site.callerAt(founding.own.peerUrls[0]!);
    if (caller !== null) {
      throw new Refusal(
        `a member at ${caller} runs, which the copies do not know, so it has newer data: start the member here instead`,
      );
    }
  }

  if (old !== null) say(`Now ${arithmetic(seatsOf(old, running))}.`);
  say(`The copies, the best first:\n${order.map((copy) => `  ${copyText(copy)}`).join("\n")}`);
  const seenIds = [
    ...copies.flatMap(({ roster }) => roster?.memberId ?? []),
    ...running.map(({ member }) => member.id),
  ];
  if (old !== null) say(missingText(old, seenIds, best));
  await carryOut(here, founding, async () => {
    // The operator may have thought about it for long.
    if (old === null) return;
    const now = await site.look(old);
    if (hasMajority(seatsOf(old, now))) throw new Refusal("most members run again, so nothing was changed");
    refuseBetter(now, best);
  });
}

/**
 * Says so if the cluster works. Rejects with {@link Refusal} if it could: enough members run, or would with the one here, if that
 * `canStart`.
 */
async function hasLeaderStill({ site }: Here, roster: Roster, canStart = false): Promise<boolean> {
  for (const endMs = performance.now() + LEADERLESS_WITHIN_MS; ; await pause(LOOK_EVERY_MS)) {
    const running = await site.look(roster);
    const seats = seatsOf(roster, running);
    const isLed = running.some(({ report }) => report !== null && report.leader !== null);
    if (isLed && hasMajority(seats) && running.some(({ report }) => report !== null && report.leader === report.id)) {
      say(`There is nothing to rescue: ${arithmetic(seats)}. "${ownCommand()} cluster replace" is for single members.`);
      return true;
    }
    if ((isLed || hasMajority(seats)) && performance.now() < endMs) continue;
    if (hasMajority(seats))
      throw new Refusal(`${arithmetic(seats)}: "${ownCommand()} cluster status" tells what else is wrong`);
    const withOwn = seats.map((seat) => ({ ...seat, answers: seat.answers || seat.id === roster.memberId }));
    if (canStart && hasMajority(withOwn))
      throw new Refusal(`start the member here instead: with it ${arithmetic(withOwn)}`);
    return false;
  }
}

/** Throws {@link Refusal} if most members of a local cluster have whole data in their own directories: they are only stopped. */
function refuseIfStartable(local: NonNullable<Here["local"]>, { members }: Roster, copies: readonly Copy[]): void {
  const seats = members.map((each) => {
    const own = local.members.get(each.peerUrls[0]!)?.dataDirectory;
    return {
      ...each,
      answers: copies.some(({ path, roster }) => resolve(path) === own && roster?.memberId === each.id),
    };
  });
  if (!hasMajority(seats)) return;
  const start = `${ownCommand()} cluster ${local.control === null ? "up" : "start"}${directoryFlag(local.directory)}`;
  const whole = seats
    .filter(({ answers }) => answers)
    .map(memberName)
    .sort();
  throw new Refusal(
    `the data of ${whole.join(", ")} is whole, and with that ${arithmetic(seats)}. Start the cluster instead: ${start}`,
  );
}

async function restore(here: Here, [path]: readonly string[]): Promise<void> {
  const { site } = here;
  const copy = await site.read(path).catch((error: Error) => {
    throw new Refusal(`cannot read ${path}: ${error.message}`, { cause: error });
  });
  const own = site.hasMember && !here.isRunning ? await readOrTell(site) : null;
  const known = own ?? (here.isRunning ? null : await otherLocalCopy(here));
  const old = own?.roster ?? here.roster;
  await refuseSecondSuccessor(site, old);
  const running = old === null ? [] : await site.look(old);
  const founding = foundingOf(here, { by: "restore", copy, old }, running, known === null ? [] : [known]);
  // Without data this machine cannot tell the others that they are replaced.
  const caller = old === null && here.local === null ? await site.callerAt(founding.own.peerUrls[0]!) : null;
  if (caller !== null) {
    throw new Refusal(
      `a member at ${caller} calls this machine as one of its cluster, which would go on beside the new one: run this command ` +
        'there, or "cluster replace" if only this disk was lost',
    );
  }
  say(`The backup is ${copyText(copy)}.`);
  const latest = Math.max(known?.revision ?? 0, ...running.map(({ report }) => report?.revision ?? 0));
  if (latest > copy.revision)
    say(`The cluster has come to revision ${latest}. What it has beyond the backup is given up.`);
  await carryOut(here, founding, () => Promise.resolve());
}

/** Two successors of one cluster would know nothing of each other. Rejects with {@link Refusal} if one runs. */
async function refuseSecondSuccessor(site: Site, old: Roster | null): Promise<void> {
  const url = old === null ? null : await site.successorOf(old);
  if (url === null) return;
  throw new Refusal(
    `the cluster goes on without this member already, at ${url}: "cluster resize" there lets this machine in, and ` +
      '"cluster restore" there takes a copy of this data',
  );
}

/** The data of any other member of a local cluster that can be read: it tells which revisions clients may have seen. */
async function otherLocalCopy({ site, local }: Here): Promise<Copy | null> {
  for (const { dataDirectory } of local?.members.values() ?? []) {
    if (dataDirectory === site.config.dataDirectory || !existsSync(join(dataDirectory, "member"))) continue;
    const copy = await readOrTell(site, dataDirectory);
    if (copy !== null) return copy;
  }
  return null;
}

/** Null, and a line that says why, if it cannot be read. */
function readOrTell(site: Site, path?: string): Promise<Copy | null> {
  return site.read(path).catch((error: Error) => {
    const { dataDirectory, walDirectory } = site.config;
    if (path === undefined && !existsSync(walDirectory)) {
      throw new Refusal(`${dataDirectory} has no log: if its member was started with --wal-dir, give that`, {
        cause: error,
      });
    }
    say(`${path ?? dataDirectory} is left out, because it cannot be read: ${error.message}`);
    return null;
  });
}

function seatsOf({ members }: Roster, running: readonly Sighting[]): (Member & { readonly answers: boolean })[] {
  return members.map((each) => ({ ...each, answers: running.some(({ member }) => member.id === each.id) }));
}

/** `read`: other copies of the old cluster, whose revisions clients may have seen. Throws {@link Refusal}. */
function foundingOf(
  { site, local, isRunning, roster }: Here,
  given: Pick<Founding, "by" | "copy" | "old">,
  running: readonly Sighting[],
  read: readonly Copy[],
): Founding {
  const { old, copy } = given;
  const { name, advertisePeerUrls: peerUrls, dataDirectory } = site.config;
  // A newer copy may know that the member here was removed.
  const known = [...(old?.members ?? []), ...(roster?.members ?? [])].find(({ id }) => id === old?.memberId);
  if (known === undefined && site.config.authority === null && existsSync(join(dataDirectory, "authority"))) {
    throw new Refusal(`${dataDirectory} does not tell the address of its member any more: give it with --address`);
  }
  const own = known ?? { id: 0n, name, peerUrls };
  // Only a member that tells the end of its log knows what a successor is.
  const able = running.filter(({ report }) => report?.lastEntry !== undefined).map(({ member }) => member);
  if (isRunning && !able.some(({ id }) => id === own.id)) {
    throw new Refusal(`the member of ${dataDirectory} runs, and does not tell how it is: ${MUTE}`);
  }
  const isOther = (member: Pick<Member, "peerUrls">): boolean => member.peerUrls[0] !== own.peerUrls[0];
  const stopped = [...(local?.members ?? [])]
    // By its old id a member finds its place in the new cluster, also if this command ends before its directory is ready.
    .map(([url, member]) => ({
      id: old?.members.find((each) => each.peerUrls.includes(url))?.id ?? 0n,
      peerUrls: [url],
      ...member,
    }))
    .filter(({ peerUrls: [url] }) => !able.some((member) => member.peerUrls.includes(url!)));
  const revisions = [copy, ...read, ...running.map(({ report }) => report)].map((each) => each?.revision ?? 0);
  // Files may be old ones, from which a cluster has been begun before. The clock is ahead of that cluster, too.
  const floor = able.length === 0 ? Date.now() * REVISIONS_PER_MS : 0;
  const revision = Math.max(Math.max(...revisions) + RAISED_BY, floor);
  return { ...given, own, others: read, along: [...able, ...stopped].filter(isOther), revision };
}

/** Shows the plan and asks. `lastLook` may call it off by rejecting, when everything is ready. */
async function carryOut(here: Here, founding: Founding, lastLook: () => Promise<void>): Promise<void> {
  const { site, values, isRunning, local } = here;
  const { by, copy, old, own, along, revision } = founding;
  const taken = [own, ...along];
  const left = old?.members.filter((each) => !taken.some(({ peerUrls }) => peerUrls[0] === each.peerUrls[0])) ?? [];
  const names = (members: readonly Pick<Member, "id" | "name">[]): string => members.map(memberName).join(", ");
  const voters = taken.map(() => ({ isLearner: false, answers: true }));
  const steps = [
    `begin a new cluster of ${names(taken)} with ${copy.path}: after this step ${arithmetic(voters)}`,
    `raise the revision to ${revision} and compact what is before, so that old watches read anew`,
    ...(site.hasMember || along.length > 0 ? ["keep each member's old files in aside/ of its data directory"] : []),
    ...(left.length > 0
      ? [`turn ${names(left)} away, which end as soon as they reach a member of the new cluster`]
      : []),
  ];
  if (by === "restore")
    steps.push(
      `take users and leases from the backup, in which authentication is ${copy.isAuthEnabled ? "on" : "off"}`,
    );
  if (site.makesAuthority(founding))
    steps.push(
      'make a new authority: programs need new files from "cluster client", and this member is started without --join',
    );
  say(stepsText(steps));
  if (!(await isToBeDone(values))) return;

  const putInPlace = await site.build(founding);
  await lastLook();
  const founded = await putInPlace(isRunning);
  if (!isRunning && left.length > 0) {
    say(
      `Do not run this on the other machines: when the member here runs, "${ownCommand()} cluster resize" lets them in.`,
    );
  }
  if (local?.control) await startAll(local.control);
  else if (!isRunning) return say(`The data is ready. Start it:  ${startCommand(here)}`);
  else if (along.some(({ dataDirectory }) => dataDirectory !== undefined)) {
    return say(`The data is ready. End the members that run, and start all:  ${startCommand(here)}`);
  }
  for (const endMs = performance.now() + SERVING_WITHIN_MS; ; await pause(LOOK_EVERY_MS)) {
    const members = await site.membersOf(founded);
    const late = members?.filter(({ clientUrls }) => clientUrls.length === 0) ?? taken;
    if (late.length === 0) {
      say(
        `Done: ${arithmetic(voters)}.\nClients find the cluster at ${members!.flatMap(({ clientUrls }) => clientUrls).join()}`,
      );
      break;
    }
    if (performance.now() > endMs) {
      throw new Refusal(
        `the new cluster was begun, but waits for ${names(late)}: see their logs, or call "cluster rescue" to go on without`,
      );
    }
  }
  if (left.length === 0) return;
  const all = [...taken, ...left].map(({ peerUrls }) => shellWord(placeOf(peerUrls[0]!))).join(" ");
  const which = by === "rescue" ? "with the addresses of the new machines" : "when their machines are back";
  say(`To have ${taken.length + left.length} members again, ${which}:  ${ownCommand()} cluster resize ${all}`);
}

/** Has `cluster up` start the members that do not run. Rejects with {@link Refusal}. */
async function startAll(control: ControlClient): Promise<void> {
  const failed = (await control.startAgain(await control.endedMembers())).find(({ isDone }) => !isDone);
  if (failed !== undefined) throw new Refusal(`the new cluster was begun, but ${failed.name} ${failed.text}`);
}

function startCommand({ site, values, local, roster }: Here): string {
  if (local !== null) return `${ownCommand()} cluster up${directoryFlag(local.directory)}`;
  if (site.hasMember || roster !== null) return "the command by which the member here is always started";
  const peerUrl = textOf(values, "peer-url");
  const flags = {
    address: textOf(values, "address"),
    "data-dir": textOf(values, "data-dir") ?? (process.env.ETCD_DATA_DIR || undefined),
    "wal-dir": textOf(values, "wal-dir"),
    "listen-peer-urls": peerUrl,
    "initial-advertise-peer-urls": peerUrl,
  };
  const words = Object.entries(flags).flatMap(([flag, value]) =>
    value === undefined ? [] : [`--${flag}`, shellWord(value)],
  );
  return [ownCommand(), "serve", ...words].join(" ");
}

type Work = (here: Here, names: readonly string[]) => Promise<void>;

async function run(
  args: readonly string[],
  help: string,
  workFor: (names: readonly string[]) => Work,
): Promise<number> {
  const { values, names } = readOptionsAndNames(args, RECOVERY_OPTIONS);
  if (values.help === true) {
    process.stdout.write(help);
    return 0;
  }
  const work = workFor(names);
  const here = await openHere(values).catch(asRefusal);
  // What was offered to a running member is taken back, so that it does not happen later, when nobody expects it.
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) {
    process.once(signal, () => {
      here.site.close();
      process.exit(1);
    });
  }
  try {
    await work(here, names).catch(asRefusal);
    return 0;
  } finally {
    here.site.close();
  }
}

/** What is wrong with files and flags comes as errors of many kinds, each with a message for people. */
function asRefusal(error: Error): never {
  const isOurs = error instanceof UsageError || error instanceof Refusal || error instanceof TypeError;
  throw isOurs ? error : new Refusal(error.message, { cause: error });
}

async function openHere(values: OptionValues): Promise<Here> {
  // Only here: it loads the database, and completing a command in a shell loads this file.
  const { isRunningIn, readRoster, Site } = await import("@quorate/server/recovery");
  const [caFile, certFile, keyFile] = ["cacert", "cert", "key"].map((name) => textOf(values, name));
  const tls =
    caFile === undefined || certFile === undefined || keyFile === undefined ? null : { caFile, certFile, keyFile };
  if (tls === null && (caFile ?? certFile ?? keyFile) !== undefined)
    throw new UsageError("--cacert, --cert and --key belong together");
  const given = textOf(values, "data-dir") ?? (process.env.ETCD_DATA_DIR || undefined);
  const address = textOf(values, "address");
  const found = given ?? (address === undefined ? directoryWithData(process.cwd()) : undefined);
  const local = await localCluster(found ?? (address === undefined ? DIRECTORY_DEFAULT : undefined));
  // The directory of a local cluster that does not run may be left from a trial.
  if (given === undefined && found !== undefined && (await controlOf(resolve(DIRECTORY_DEFAULT))) !== null) {
    throw new Refusal(
      `there are several data directories, of which --data-dir has to name one: ${found}, ${DIRECTORY_DEFAULT}`,
    );
  }
  let dataDirectory = found;
  let peerUrl = textOf(values, "peer-url");
  if (local !== null) {
    // One that runs, or else one that has data.
    const members = [...local.members];
    const runs = await Promise.all(members.map(([, member]) => isRunningIn(member.dataDirectory)));
    const withData = members.find(([, member]) => existsSync(join(member.dataDirectory, "member")));
    [peerUrl, { dataDirectory }] = members[runs.indexOf(true)] ?? withData ?? members[0]!;
  }
  const walDirectory = textOf(values, "wal-dir") ?? (process.env.ETCD_WAL_DIR || undefined);
  const name = local?.members.get(peerUrl!)?.name;
  const settings = {
    name,
    address,
    "data-dir": dataDirectory,
    "wal-dir": walDirectory,
    "initial-advertise-peer-urls": peerUrl,
  };
  const defined = Object.entries(settings).filter((each): each is [string, string] => each[1] !== undefined);
  const site = await Site.open({ settings: new Map(defined), tls });
  const isRunning = await isRunningIn(site.config.dataDirectory);
  return { site, values, isRunning, roster: readRoster(site.config.dataDirectory), local };
}

/** Throws PlanRefused. */
async function localCluster(given: string | undefined): Promise<Here["local"]> {
  if (given === undefined || !existsSync(join(given, "cluster.json"))) return null;
  const directory = resolve(given);
  const members = readPlan(directory)!.members.map(
    (each) => [peerUrlOf(each), { name: each.name, dataDirectory: join(directory, each.name) }] as const,
  );
  return { directory, members: new Map(members), control: await controlOf(directory) };
}
