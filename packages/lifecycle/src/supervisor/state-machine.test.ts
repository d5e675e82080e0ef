import assert from "node:assert/strict";
import { test } from "node:test";
import { BootstrapError } from "@quorate/member";
import { property } from "@quorate/platform/testing";
import * as fc from "fast-check";
import type { Contents } from "../directory/inspect.ts";
import type { Action, Interruption, Outcome } from "./actions.ts";
import { type Admission, initialState, next, type State } from "./state-machine.ts";

const DONE: Outcome = { kind: "done" };
const DECLINED: Outcome = { kind: "declined" };
const MEMBER: Contents = { kind: "member" };
const EMPTY: Contents = { kind: "empty" };
const ROLLED_BACK: Contents = { kind: "rolledBack", markerPath: "/data/member/forgetful" };
const NEWS = { kind: "superseded", by: "rescue", atMs: 0, peerUrl: "https://m1:2380", clusterId: "c2" } as const;

const errorOf = (kind: string): Error => Object.assign(new Error(kind), { kind });
const unreadable = (code: string): Contents => ({
  kind: "unreadable",
  error: Object.assign(new Error(code), { code }),
});
const failed = (error: Error): Outcome => ({ kind: "failed", error });
const interrupted = (interruption: Interruption, hasServed = true): Outcome => ({
  kind: "interrupted",
  interruption,
  hasServed,
});

/**
 * Simulates one process. `on` reports an outcome, with the directory's contents if they have changed, and returns the
 * name of the next action.
 */
class Process {
  state: State;
  #contents: Contents;
  readonly #isObserver: boolean;

  constructor(contents: Contents, { admission = "flags" as Admission, isObserver = false, mayConvert = false } = {}) {
    this.state = initialState(admission, mayConvert);
    this.#contents = contents;
    this.#isObserver = isObserver;
  }

  static serving(options?: { isObserver: boolean }): Process {
    const process = new Process(MEMBER, options);
    assert.deepEqual(process.done(2), ["open", "serve"]);
    return process;
  }

  on(outcome: Outcome, contents: Contents = this.#contents): string {
    this.#contents = contents;
    const step = next(this.state, { outcome, directory: { ...contents, isObserver: this.#isObserver } });
    this.state = step;
    return step.action.kind === "exit" ? `exit ${step.action.exit.kind}` : step.action.kind;
  }

  done(count: number, contents?: Contents): string[] {
    return Array.from({ length: count }, () => this.on(DONE, contents));
  }
}

test("a staged directory is adopted and an interrupted repair is finished before the member is opened", () => {
  const process = new Process({ kind: "staged", staged: "restored" });
  assert.equal(process.on(DONE), "adopt");
  assert.equal(process.on(DONE, { kind: "repairUnfinished" }), "finishRepair");
  assert.equal(process.on(DONE, MEMBER), "open");
});

test("etcd's directory is converted only with consent, and an interrupted conversion is always finished first", () => {
  const allowed = new Process({ kind: "conversionUnfinished" }, { mayConvert: true });
  assert.equal(allowed.on(DONE), "finishConversion");
  assert.equal(allowed.on(DONE, { kind: "etcd" }), "convert");
  assert.equal(allowed.on(DONE, MEMBER), "open");
  const plain = new Process({ kind: "conversionUnfinished" });
  assert.equal(plain.on(DONE), "finishConversion");
  assert.equal(plain.on(DONE, { kind: "etcd" }), "open");
  const refused = new Process({ kind: "etcd" }, { mayConvert: true });
  assert.equal(refused.on(DONE), "convert");
  assert.equal(refused.on(failed(errorOf("StorageDamaged"))), "exit failed");
});

test("a superseded or rolled-back member starts only as a new member, with its cluster's consent", () => {
  for (const contents of [ROLLED_BACK, { kind: "superseded", text: "rescued" } as const]) {
    const rejected = new Process(contents);
    assert.deepEqual([rejected.on(DONE), rejected.on(DECLINED)], ["rejoin", "exit cannotRejoin"]);
    const admitted = new Process(contents);
    assert.deepEqual([admitted.on(DONE), admitted.on(DONE, EMPTY)], ["rejoin", "open"]);
  }
});

test("a member that finds its WAL rolled back rejoins in the same process, even if the marker cannot be written", () => {
  for (const contents of [ROLLED_BACK, MEMBER]) {
    const process = Process.serving();
    assert.equal(process.on(interrupted({ kind: "rolledBack" }, false)), "mark");
    assert.deepEqual([...process.done(2, contents), process.on(DONE, EMPTY)], ["close", "rejoin", "open"]);
  }
});

test("a member with a corrupt WAL waits with backoff until the others have a leader, or a directory is staged", () => {
  const process = new Process(MEMBER);
  assert.deepEqual([process.on(DONE), process.on(failed(errorOf("WalCorrupt")))], ["open", "rejoin"]);
  const delays = Array.from({ length: 6 }, () => {
    process.on({ kind: "leaderless" });
    const { delayMs } = process.state.action as Extract<Action, { kind: "wait" }>;
    assert.equal(process.on(DONE), "rejoin");
    return delayMs;
  });
  assert.deepEqual(delays, [250, 500, 1000, 2000, 4000, 4000]);
  assert.equal(process.on({ kind: "leaderless" }), "wait");
  assert.deepEqual(
    [process.on(DONE, { kind: "staged", staged: "rescued" }), process.on(DONE, MEMBER)],
    ["adopt", "open"],
  );
});

test("a diverged member keeps its files and waits, until an operator has merged its writes or removed it", () => {
  const diverged = { kind: "diverged", text: "proof", isMerged: false } as const;
  const waiting = (): Process => {
    const process = Process.serving();
    assert.equal(process.on(interrupted({ kind: "diverged", text: "proof" })), "mark");
    assert.deepEqual(process.done(6, diverged), ["close", "announce", "wait", "announce", "wait", "announce"]);
    return process;
  };
  assert.deepEqual(waiting().done(3, { ...diverged, isMerged: true }), ["wait", "announce", "rejoin"]);
  assert.equal(waiting().on(DONE, { kind: "staged", staged: "restored" }), "adopt");
  const removed = waiting();
  assert.deepEqual([removed.on(DECLINED), removed.on(DECLINED)], ["rejoin", "exit cannotRejoin"]);
  const unmarked = Process.serving();
  assert.deepEqual(
    [unmarked.on(interrupted({ kind: "diverged", text: "" })), unmarked.on(DONE)],
    ["mark", "exit failed"],
  );
});

test("a removed member that cannot rejoin is opened, and exits when it learns of its removal again", () => {
  const process = new Process({ kind: "removed" });
  assert.deepEqual([process.on(DONE), process.on(DECLINED), process.on(DONE)], ["rejoin", "open", "serve"]);
  assert.equal(process.on(interrupted({ kind: "removed" }, false)), "mark");
  assert.deepEqual([process.on(DONE), process.on(DECLINED)], ["rejoin", "exit removed"]);
});

test("a corrupt database is repaired once, then the member rejoins once, and then the start fails", () => {
  const process = new Process(MEMBER);
  const corrupt = failed(errorOf("StorageDamaged"));
  assert.deepEqual([process.on(DONE), process.on(corrupt), process.on(DONE)], ["open", "repair", "open"]);
  assert.deepEqual([process.on(corrupt), process.on(DONE), process.on(corrupt)], ["rejoin", "open", "exit failed"]);
});

test("another member's database does not repair a corrupt WAL, and other errors change no file", () => {
  for (const [kind, action] of Object.entries({ WalCorrupt: "rejoin", DataDirectory: "exit failed" })) {
    const process = new Process(MEMBER);
    assert.deepEqual([process.on(DONE), process.on(failed(errorOf(kind)))], ["open", action]);
  }
});

test("a member that can serve continues after an impossible repair, and backs off longer before each further attempt", () => {
  const process = Process.serving();
  const delayAfter = (outcome: Outcome): number => {
    assert.deepEqual([process.on(interrupted({ kind: "repairOffered" })), process.on(DONE)], ["close", "repair"]);
    assert.deepEqual([process.on(outcome), process.on(DONE)], ["open", "serve"]);
    return (process.state.action as Extract<Action, { kind: "serve" }>).repairDelayMs;
  };
  assert.deepEqual([DECLINED, DECLINED, DONE, DECLINED].map(delayAfter), [5000, 10_000, 0, 5000]);
});

test("a halted member is not opened again unless it is repaired or replaced", () => {
  const afterRepair = (outcome: Outcome, contents: Contents): Process => {
    const process = Process.serving();
    process.on(interrupted({ kind: "halted", error: new Error("corrupt") }));
    assert.equal(process.on(DONE), "repair");
    process.on(outcome, contents);
    return process;
  };
  assert.equal(afterRepair(DONE, MEMBER).state.action?.kind, "open");
  assert.equal(afterRepair(DECLINED, MEMBER).state.action?.kind, "rejoin");
  assert.equal(afterRepair(DECLINED, { kind: "staged", staged: "restored" }).on(DONE, MEMBER), "open");
});

test("a member follows a new cluster that expects it, and otherwise records that it is superseded and exits", () => {
  const expected = Process.serving();
  assert.deepEqual([expected.on(interrupted({ ...NEWS, memberId: "a" })), expected.on(DONE)], ["close", "follow"]);
  assert.deepEqual(expected.state.action, { kind: "follow", clusterId: 0xc2n, memberId: 0xan });
  assert.equal(expected.on(DONE, { kind: "staged", staged: "following" }), "adopt");
  const other = Process.serving();
  assert.deepEqual([other.on(interrupted({ ...NEWS, memberId: null })), other.on(DONE)], ["mark", "exit superseded"]);
});

test("an observer resyncs wherever a member would repair, rejoin or exit", () => {
  for (const contents of [ROLLED_BACK, { kind: "removed" } as const, { kind: "databaseWithoutWal" } as const]) {
    assert.equal(new Process(contents, { isObserver: true }).on(DONE), "resync");
  }
  const opening = new Process(MEMBER, { isObserver: true });
  assert.deepEqual([opening.on(DONE), opening.on(failed(errorOf("StorageDamaged")))], ["open", "resync"]);
  const serving = Process.serving({ isObserver: true });
  assert.deepEqual([serving.on(interrupted({ ...NEWS, memberId: null })), serving.on(DONE)], ["close", "resync"]);
});

test("a rejected join token leaves no data directory behind, unless that existed before or has a WAL", () => {
  const afterRejection = (before: Contents, after: Contents, admission: Admission = "token"): string => {
    const process = new Process(before, { admission });
    process.on(DONE);
    return process.on(failed(new BootstrapError("rejected")), after);
  };
  assert.equal(afterRejection({ kind: "absent" }, EMPTY), "discard");
  assert.equal(afterRejection({ kind: "absent" }, MEMBER), "exit failed");
  assert.equal(afterRejection({ kind: "absent" }, EMPTY, "secret"), "exit failed");
  assert.equal(afterRejection(EMPTY, EMPTY), "exit failed");
});

test("a process that is told to stop opens no member, but records its removal", () => {
  const leaving = Process.serving();
  leaving.state = { ...leaving.state, isStopping: true };
  assert.deepEqual([leaving.on(interrupted({ kind: "removed" })), leaving.on(DONE)], ["mark", "exit stopped"]);
  const replaced = Process.serving();
  assert.equal(replaced.on(interrupted({ kind: "staged" })), "close");
  replaced.state = { ...replaced.state, isStopping: true };
  assert.equal(replaced.on(DONE), "exit stopped");
});

test("a directory that the disk fails to read is not opened, and one without permission is, to report the cause", () => {
  assert.equal(new Process(unreadable("EIO")).on(DONE), "exit failed");
  assert.equal(new Process(unreadable("EACCES")).on(DONE), "open");
  const running = Process.serving();
  assert.equal(running.on(interrupted({ kind: "staged" }), unreadable("EIO")), "close");
  assert.equal(running.on(DONE), "exit failed");
});

property("no sequence of outcomes breaks an invariant, or has a start try a remedy twice", async (round) => {
  const contents = fc.constantFrom<Contents>(
    ...(["absent", "empty", "member", "removed", "databaseWithoutWal", "repairUnfinished"] as const).map((kind) => ({
      kind,
    })),
    unreadable("EACCES"),
    unreadable("EIO"),
    { kind: "etcd" },
    { kind: "conversionUnfinished" },
    ROLLED_BACK,
    { kind: "switchRequested" },
    { kind: "superseded", text: "restored" },
  );
  const errors = [errorOf("StorageDamaged"), errorOf("WalCorrupt"), new BootstrapError("no"), new Error("EIO")];
  const interruptions: Interruption[] = [
    ...(["staged", "repairOffered", "removed", "rolledBack"] as const).map((kind) => ({ kind })),
    ...[null, "a"].map((memberId) => ({ ...NEWS, memberId })),
    { kind: "halted", error: errors[0]! },
  ];
  const outcomesOf = (action: Action | null): Outcome[] => {
    if (action?.kind === "serve") return interruptions.flatMap((each) => [interrupted(each), interrupted(each, false)]);
    if (action?.kind === "repair" || action?.kind === "rejoin" || action?.kind === "switchCluster")
      return [DONE, DECLINED];
    return action?.kind === "open" ? [DONE, DONE, ...errors.map(failed)] : [DONE];
  };
  const admissions = fc.constantFrom<Admission>("flags", "token", "secret");
  const events = fc.array(fc.tuple(fc.nat(), contents), { minLength: 30, maxLength: 60 });
  const holds = fc.property(admissions, fc.boolean(), events, (admission, isObserver, choices) => {
    const process = new Process(MEMBER, { admission, isObserver, mayConvert: admission === "flags" });
    const tried: string[] = [];
    for (const [choice, directory] of choices) {
      const outcomes = outcomesOf(process.state.action);
      const action = process.on(outcomes[choice % outcomes.length]!, directory);
      if (action.startsWith("exit")) return;
      if (action === "serve") tried.length = 0;
      if (action !== "rejoin" && action !== "resync") continue;
      assert.ok(!tried.includes(action), `${action} is tried again`);
      tried.push(action);
    }
  });
  await fc.assert(holds, round.runs(2000));
});

test("a member switches clusters only while it is closed, and keeps serving if the other cluster rejects it", () => {
  for (const [outcome, contents] of [
    [DONE, EMPTY],
    [DECLINED, MEMBER],
  ] as const) {
    const process = Process.serving();
    assert.equal(process.on(interrupted({ kind: "staged" }), { kind: "switchRequested" }), "close");
    assert.equal(process.on(DONE), "switchCluster");
    assert.equal(process.on(outcome, contents), "open");
  }
  const stuck = new Process({ kind: "switchRequested" });
  assert.deepEqual([stuck.on(DONE), stuck.on(DECLINED)], ["switchCluster", "exit failed"]);
});

test("a start with another cluster's join token tries to switch once", () => {
  const foreign = failed(Object.assign(new BootstrapError("another cluster"), { hasForeignToken: true }));
  const process = new Process(MEMBER, { admission: "token" });
  assert.deepEqual(
    [process.on(DONE), process.on(foreign), process.on(DONE), process.on(foreign)],
    ["open", "switchCluster", "open", "exit failed"],
  );
});
