/**
 * Simulates `quorate cluster rescue`, the recovery from quorum loss. Some machines are lost, and the survivors notice.
 * The most up-to-date log among the survivors is applied, and the first member of a new cluster is built from the
 * result. That member replaces the survivor whose log was used. The other survivors then join the new cluster. The lost
 * machines restart later (old-members.ts).
 *
 * The real command queries members over sockets, so this file gathers the survivors' reports itself. The plan, the
 * staging and the swap are the production code.
 */

import { compareLogEnds, type SelfReport } from "@quorate/health";
import { stage } from "@quorate/lifecycle";
import { newCluster } from "@quorate/lifecycle/disaster-recovery/new-cluster";
import { planRecovery } from "@quorate/lifecycle/disaster-recovery/recovery-plan";
import { MEMBER_DIRECTORY } from "@quorate/member/testing";
import { Cluster } from "../cluster/cluster.ts";
import { peerUrlOf, type SimNode } from "../cluster/node.ts";
import { DATA } from "../cluster/supervisor-host.ts";
import type { SimRun } from "../engine/simulation-run.ts";
import { isSameKey, type KeyEvent, type KeyState } from "../oracles/revision-ledger.ts";
import { copyDirectory, filesOn, makeDurably } from "./file-operations.ts";
import { OfflineTools } from "./offline-tools.ts";
import { knows, OldMembers } from "./old-members.ts";
import { InitialStateOracle, isIntact, lose, type Recovered, type Recovery, type Source } from "./recovery.ts";
import { differenceFromLedger, keysOf, leasesAndUsersOf, openSnapshot } from "./snapshot-file.ts";

const BUILT = "/data/recovering";
/** Within this many election timeouts, a leader that has lost its quorum steps down. */
const NOTICED_TIMEOUTS = 2.5;

/**
 * Simulates `cluster rescue`, which builds a new cluster from the members that survived a quorum loss. `survivors` must
 * be running, and must not be empty.
 */
export async function rescue(recovery: Recovery, survivors: readonly SimNode[]): Promise<Recovered> {
  const { old, sim, rng } = recovery;
  const lost = old.live().filter((node) => !survivors.includes(node));
  for (const node of lost) lose(old, node);
  // Stall the links, so that no delayed message extends a survivor's log while the logs are compared.
  for (const from of old.nodes) for (const to of survivors) if (from !== to) old.network.stall(from.id, to.id);
  await pause(sim, NOTICED_TIMEOUTS * sim.config.electionMs);

  const endOf = (node: SimNode) => node.member.consensus.lastEntry;
  const best = survivors.reduce((a, b) => (compareLogEnds(endOf(b), endOf(a)) > 0 ? b : a));
  sim.trace.line("op", () => `RESCUES the cluster with the data of ${best.name}`);
  const tools = new OfflineTools(sim, rng);
  const heldRevision = recovery.revisionHeldBy(best);
  const copy = await tools.readCopy(best.disk, best.member.options);

  const canFollow = (node: SimNode): boolean =>
    node.state === "up" &&
    !node.member.consensus.isLeader &&
    knows(node, best) &&
    compareLogEnds(endOf(node), copy.lastEntry) <= 0;
  const followers = survivors.filter(
    (node) => node !== best && copy.roster?.members.some(({ id }) => id === node.id) && canFollow(node),
  );
  const memberOf = ({ id, name }: SimNode) => ({
    id,
    name,
    peerUrls: [peerUrlOf(name)],
    clientUrls: [],
    isLearner: false,
  });
  const running = followers.map((node) => {
    const report = { leader: null, lastEntry: endOf(node) } as Partial<SelfReport> as SelfReport;
    return { member: memberOf(node), url: peerUrlOf(node.name), report };
  });
  const copies = [{ ...copy, path: best.name, writtenMs: 0 }];
  const plan = planRecovery({ backup: null, copies, old: copy.roster, own: memberOf(best), running, nowMs: 0 });
  const { along } = plan;
  const newId = (): bigint => (BigInt(rng.below(2 ** 30)) << 32n) | BigInt(rng.below(2 ** 30)) | 1n;
  const { bootstrap, contents, successors } = newCluster(plan, newId, tools.wallMs);
  const initialMembers = new Map([[best.name, bootstrap]]);
  for (const each of along)
    initialMembers.set(each.name, { ...bootstrap, kind: "join", memberId: successors.get(each)! });
  const next = new Cluster(sim, initialMembers);
  const first = next.nodes[0]!;
  // Start only the new cluster's first member for now. Each other surviving machine still runs its member of the old
  // cluster, and joins the new cluster only after that member has learned of the replacement.
  for (const node of next.nodes.slice(1)) node.retire();
  const { history } = next.operator;
  history.lists[0] = { ...history.latest, removed: [...new Set(contents.removedIds)] };
  const source = continueLedger(old, next, copy.file, heldRevision, best);
  makeDurably(first.disk, BUILT);
  await tools.build(contents, bootstrap, first.disk, BUILT);
  best.retire();
  copyDirectory(best.disk, MEMBER_DIRECTORY, first.disk, MEMBER_DIRECTORY);
  stage(BUILT, DATA, "rescued", filesOn(first.disk));
  sim.count("rescues");
  sim.coverage.reach(`a rescue takes ${along.length} along`);
  const initialState = new InitialStateOracle(recovery, next, source, contents.bumpRevision);
  return {
    next,
    actors: [initialState, new OldMembers({ old, next, first, lost: lost.filter((node) => isIntact(old, node)) })],
  };
}

/**
 * Checks the data that `cluster rescue` (recovery from quorum loss) took from a surviving member. Then initializes the
 * new cluster's ledger, the simulator's record of the expected keys at each revision, from that data.
 *
 * `heldRevision` is the old cluster's newest revision that the survivor had stored. The data may go beyond it, because
 * the rescue also applies log entries that the old cluster had not committed or not yet applied. The ledger records all
 * their effects as a single change. That is enough, because the new cluster's history is compacted.
 */
function continueLedger(old: Cluster, next: Cluster, file: Buffer, heldRevision: number, survivor: SimNode): Source {
  const { sim, ledger } = next;
  const { store, backend } = openSnapshot(file);
  const { revision, compactRevision } = store;
  let difference: string | null = null;
  if (revision < heldRevision) difference = `it has revision ${revision} of ${heldRevision}`;
  else if (compactRevision <= heldRevision) difference = differenceFromLedger(store, old.ledger, heldRevision);
  if (difference !== null) {
    const rule = "a new cluster has every committed write that its survivor had stored";
    throw sim.verdict.violate("nothing-lost", rule, `the copy of ${survivor.name}: ${difference}`);
  }
  ledger.continueFrom(old.ledger, { revision: heldRevision, compactRevision });
  if (revision > heldRevision) {
    sim.count("rescuesWithUncommitted");
    const events = eventsBetween(ledger.keysAt(heldRevision), keysOf(store));
    ledger.add({ revision: heldRevision + 1, index: 0, atMs: sim.time.nowMs, events }, survivor);
  }
  return { revision, compactRevision, leasesAndUsers: leasesAndUsersOf(backend.storage) };
}

function eventsBetween(before: readonly KeyState[], after: readonly KeyState[]): KeyEvent[] {
  const deleted = before.filter(({ key }) => !after.some((each) => each.key === key));
  const put = after.filter((state) => !before.some((each) => isSameKey(each, state)));
  return [...deleted.map(({ key }) => ({ key, state: null })), ...put.map((state) => ({ key: state.key, state }))];
}

function pause({ time }: SimRun, forMs: number): Promise<void> {
  return new Promise((resolve) => {
    time.after(forMs, () => {
      time.wantMicrotasks();
      resolve();
    });
  });
}
