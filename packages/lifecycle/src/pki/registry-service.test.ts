import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { silentLog, sleep } from "@quorate/platform";
import { ManualPlatform } from "@quorate/platform/simulated";
import { Registry } from "./registry.ts";
import { decodeRegistry, encodeRegistry } from "./registry-codec.ts";
import type { FetchOutcome, RegistryMember, RegistryRequest } from "./registry-deps.ts";
import { isAcknowledged, knowsAllRevocations } from "./registry-quorum.ts";
import { type Confirmations, RegistryService } from "./registry-service.ts";

/** A member or observer. One whose ID begins with "o" is an observer, and all others are voters. */
class Machine {
  service: RegistryService | null = null;
  file: string | null = null;
  spooled = Registry.EMPTY;
  isLost = false;
  isDiskFull = false;
  isCutOff = false;
  /** The machines that a firewall keeps this one from. */
  blocked: readonly Machine[] = [];
  isRejected = false;
  activeSinceMs = 0;
  /** How long requests take to reach this machine. */
  delayMs = 0;

  knows(name: string): boolean {
    return this.service!.current.liveRevocations("name", name).length > 0;
  }
}

class Cluster {
  readonly time = new ManualPlatform();
  readonly #machines: Map<string, Machine>;
  requestCount = 0;
  /** The length of all registries that were sent. */
  sentBytes = 0;
  hasWitness = false;
  #idCount = 0;

  constructor(...ids: string[]) {
    this.#machines = new Map(ids.map((id) => [id, new Machine()]));
  }

  at(id: string): Machine {
    return this.#machines.get(id)!;
  }

  async start(...ids: string[]): Promise<this> {
    for (const id of ids.length > 0 ? ids : this.#machines.keys()) {
      const machine = this.at(id);
      machine.service = this.#serviceOf(id, machine);
      machine.activeSinceMs = this.time.nowMs;
      machine.service.start();
      machine.service.caughtUp();
    }
    await this.pass(1000);
    return this;
  }

  async stop(...ids: string[]): Promise<void> {
    for (const machine of ids.map((id) => this.at(id))) {
      await machine.service!.stop();
      machine.service = null;
    }
  }

  async pass(ms: number): Promise<void> {
    await setImmediate();
    for (const untilMs = this.time.nowMs + ms; this.time.fireNext(untilMs);) await setImmediate();
  }

  /** Revokes a name at the voter "a", and lets time pass until that has ended. */
  async revoke(name: string): Promise<Confirmations & { readonly tookMs: number }> {
    const startMs = this.time.nowMs;
    const outcome = this.at("a")
      .service!.revoke([{ kind: "name", value: name }], "root")
      .then((confirmations) => ({ ...confirmations, tookMs: this.time.nowMs - startMs }));
    let hasEnded = false;
    void Promise.allSettled([outcome]).then(() => {
      hasEnded = true;
    });
    for (await setImmediate(); !hasEnded;) await this.pass(250);
    return outcome;
  }

  #serviceOf(id: string, machine: Machine): RegistryService {
    const reaches = (other: Machine): boolean =>
      other.service !== null && !other.isCutOff && !machine.isCutOff && !machine.blocked.includes(other);
    const others = (isObserver: boolean) => [...this.#machines].filter(([each]) => each.startsWith("o") === isObserver);
    return new RegistryService({
      storage: {
        load: () => ({
          registry: machine.file === null || machine.isLost ? Registry.EMPTY : decodeRegistry(machine.file),
          spooled: machine.spooled,
          loss: machine.isLost ? "the registry is lost" : null,
        }),
        save: async (encoded) => {
          if (machine.isDiskFull) throw new Error("no space left");
          Object.assign(machine, { file: encoded, isLost: false });
        },
        readSpool: async () => {
          const remove = async (): Promise<void> => void Object.assign(machine, { spooled: Registry.EMPTY });
          return machine.spooled === Registry.EMPTY ? null : { registry: machine.spooled, remove };
        },
      },
      cluster: {
        selfId: () => id,
        members: () =>
          others(false).map(([id, other]) => {
            const activeSinceMs = reaches(other) ? Math.max(other.activeSinceMs, machine.activeSinceMs) : null;
            return { id, name: id, peerUrls: [id], isVoter: true, activeSinceMs };
          }),
        observers: () =>
          others(true).map(([id, other]) => ({
            id,
            name: id,
            isConnected: reaches(other),
          })),
        hasWitness: () => this.hasWitness,
        cas: () => ["ca"],
      },
      fetch: (member, request, signal) => this.#fetch(id, member, request, () => reaches(this.at(member.id)), signal),
      admit: (_own, fetched) => fetched,
      enforce: () => {},
      newId: () => `${this.#idCount++}`,
      clock: this.time,
      timers: this.time,
      log: silentLog,
    });
  }

  /** A response that a partition drops leaves the request hanging, as a dead TCP connection does. */
  async #fetch(
    id: string,
    to: RegistryMember,
    request: RegistryRequest,
    isReached: () => boolean,
    signal?: AbortSignal,
  ): Promise<FetchOutcome> {
    this.requestCount++;
    const [own, other] = [this.at(id), this.at(to.id)];
    if (!isReached()) return { kind: "unreachable" };
    if (own.isRejected) return { kind: "rejected", why: "revoked" };
    if (other.delayMs > 0) await sleep(this.time, other.delayMs);
    return new Promise((resolve) => {
      const caller = { id, isObserver: id.startsWith("o") };
      const cancel = other.service!.answer(caller, request, (response) => {
        this.sentBytes += response.encoded?.length ?? 0;
        if (isReached()) resolve(response);
      });
      signal?.addEventListener("abort", () => {
        cancel();
        resolve({ kind: "unreachable" });
      });
    });
  }
}

function statesOf({ holders }: Confirmations): string {
  return holders.map(({ id, state }) => `${id} ${state}`).join(", ");
}

test("a revocation reaches all members and observers without waiting for a timer, and idling costs a request a minute", async () => {
  const cluster = await new Cluster("a", "b", "c", "o").start();
  const outcome = await cluster.revoke("app");
  assert.equal(statesOf(outcome), "a confirmed, b confirmed, c confirmed, o confirmed");
  assert.deepEqual([outcome.hasQuorum, outcome.tookMs], [true, 0]);
  assert.match(cluster.at("o").file!, /"value":"app"/);
  cluster.requestCount = 0;
  await cluster.pass(60_000);
  assert.equal(cluster.requestCount, 3 * 2 + 3);
  await cluster.stop("a", "b", "c", "o");
  assert.equal(cluster.time.timerCount, 0);
});

test("a member and an observer that were down are not synced until they have heard from a quorum", async () => {
  const cluster = await new Cluster("a", "b", "c", "o").start();
  await cluster.stop("c", "o");
  const outcome = await cluster.revoke("app");
  assert.equal(statesOf(outcome), "a confirmed, b confirmed, c unreachable, o unreachable");
  assert.ok(outcome.hasQuorum);
  await cluster.stop("a", "b");
  await cluster.start("c", "o");
  for (const id of ["c", "o"]) assert.equal(cluster.at(id).service!.isSynced, false);
  await cluster.start("b");
  for (const id of ["c", "o"]) assert.ok(cluster.at(id).service!.isSynced && cluster.at(id).knows("app"));
});

test("a partitioned observer learns of a revocation as soon as its replication stream is back", async () => {
  const cluster = await new Cluster("a", "o").start();
  cluster.at("o").isCutOff = true;
  assert.equal(statesOf(await cluster.revoke("app")), "a confirmed, o unreachable");
  Object.assign(cluster.at("o"), { isCutOff: false, activeSinceMs: cluster.time.nowMs });
  await cluster.pass(250);
  assert.ok(cluster.at("o").knows("app"));
});

test("without a majority, or on an observer, revoking is refused and changes nothing", async () => {
  const cluster = await new Cluster("a", "b", "o").start();
  await assert.rejects(cluster.at("o").service!.revoke([{ kind: "name", value: "app" }], ""), /only a voter/);
  await cluster.stop("b");
  await assert.rejects(cluster.revoke("app"), /most voters do not respond/);
  assert.ok(!cluster.at("a").knows("app"));
});

test("a member with a full disk enforces a revocation at once, and confirms it only when it is stored", async () => {
  const cluster = await new Cluster("a", "b", "c", "o").start();
  for (const id of ["c", "o"]) cluster.at(id).isDiskFull = true;
  assert.equal(statesOf(await cluster.revoke("app")), "a confirmed, b confirmed, c unreachable, o unreachable");
  assert.ok(cluster.at("c").knows("app") && cluster.at("o").knows("app"));
  cluster.at("c").isDiskFull = false;
  await cluster.pass(250);
  assert.match(cluster.at("c").file!, /"value":"app"/);
  cluster.at("a").isDiskFull = true;
  await assert.rejects(cluster.revoke("other"), /cannot store the change \(no space left\)/);
});

test("a member that has lost its registry counts toward no quorum, and stores nothing, until it has fetched it again", async () => {
  const cluster = await new Cluster("a", "b", "c").start();
  await cluster.stop("c");
  await cluster.revoke("app");
  await cluster.stop("a", "b");
  cluster.at("b").isLost = true;
  await cluster.start("b", "c");
  assert.deepEqual([cluster.at("b").service!.isSynced, cluster.at("c").service!.isSynced], [false, false]);
  assert.ok(cluster.at("b").isLost);
  await cluster.start("a");
  for (const id of ["b", "c"]) assert.ok(cluster.at(id).service!.isSynced && cluster.at(id).knows("app"));
  assert.ok(!cluster.at("b").isLost);
});

test("a member that has fetched its lost registry counts toward no other machine's quorum until it has stored it", async () => {
  const cluster = await new Cluster("a", "b", "c", "o").start("a", "b", "c");
  await cluster.stop("c");
  await cluster.revoke("app");
  await cluster.stop("b");
  Object.assign(cluster.at("b"), { isLost: true, isDiskFull: true });
  cluster.at("c").isDiskFull = true;
  await cluster.start("b", "c");
  assert.ok(cluster.at("b").service!.isSynced);
  await cluster.stop("a");
  await cluster.start("o");
  assert.ok(!cluster.at("o").service!.isSynced, "neither b nor c has stored the revocation");
  cluster.at("b").isDiskFull = false;
  await cluster.pass(1000);
  assert.ok(cluster.at("o").service!.isSynced && cluster.at("o").knows("app"));
});

test("a sole member that has lost its registry never syncs", async () => {
  const cluster = new Cluster("a");
  cluster.at("a").isLost = true;
  await cluster.start();
  assert.ok(!cluster.at("a").service!.isSynced);
  await assert.rejects(cluster.revoke("app"), /the registry is lost/);
});

test("a spooled record reaches the other members but no observer, and nothing flows back from an observer", async () => {
  const cluster = await new Cluster("a", "b", "o").start();
  const record = { kind: "client", id: "01", name: "app", ca: "ca", expiresAtMs: 1, recordedAtMs: 0 } as const;
  cluster.at("a").spooled = Registry.EMPTY.with({ issued: [record] });
  cluster.at("o").spooled = Registry.EMPTY.with({ shedUntilMs: 1e15 });
  await cluster.pass(1000);
  assert.equal(cluster.at("a").spooled, Registry.EMPTY);
  assert.deepEqual(cluster.at("b").service!.stored.issued, [record]);
  assert.deepEqual(cluster.at("o").service!.current.issued, []);
  assert.equal(cluster.at("a").service!.current.shedUntilMs, 0);
});

test("an observer knows that it is revoked when a majority says so", async () => {
  const observed = new Cluster("a", "b", "c", "o");
  observed.at("o").isRejected = true;
  await observed.start("a", "o");
  assert.equal(observed.at("o").service!.rejection, null);
  await observed.start("b");
  assert.equal(observed.at("o").service!.rejection, "revoked");
});

test("the voters that were heard overlap with every majority", () => {
  assert.ok(knowsAllRevocations(["intact", "unreachable"]));
  assert.ok(!knowsAllRevocations(["intact", "lost", "unreachable"]));
  assert.ok(knowsAllRevocations(["intact", "lost", "lost"]));
  assert.ok(!knowsAllRevocations(["lost", "lost", "lost"]));
  assert.ok(!knowsAllRevocations([]));
});

test("a revocation that only one connected voter has, as after a rescue, is known before the sync ends", async () => {
  const cluster = new Cluster("a", "b", "c");
  const revocation = { id: "1", kind: "name", value: "app", by: "", revokedAtMs: 0, cas: [] } as const;
  cluster.at("c").file = encodeRegistry(Registry.EMPTY.with({ revocations: [revocation] }));
  cluster.at("c").delayMs = 1500;
  await cluster.start("b", "c");
  await cluster.start("a");
  assert.ok(!cluster.at("a").service!.isSynced);
  await cluster.pass(1000);
  assert.ok(cluster.at("a").service!.isSynced && cluster.at("a").knows("app"));
});

test("one of two voters does not sync alone, because a removed third may have helped to acknowledge a revocation", async () => {
  const cluster = new Cluster("b", "c");
  const revocation = { id: "1", kind: "name", value: "app", by: "", revokedAtMs: 0, cas: [] } as const;
  cluster.at("b").file = encodeRegistry(Registry.EMPTY.with({ revocations: [revocation] }));
  await cluster.start("c");
  assert.ok(!cluster.at("c").service!.isSynced);
  await cluster.start("b");
  assert.ok(cluster.at("c").service!.isSynced && cluster.at("c").knows("app"));
});

test("an observer that reaches only one voter syncs once that voter has asked a majority", async () => {
  const cluster = await new Cluster("a", "b", "c", "o").start("a", "b", "c");
  cluster.at("o").blocked = [cluster.at("a"), cluster.at("b")];
  cluster.at("c").isCutOff = true;
  await cluster.revoke("app");
  Object.assign(cluster.at("c"), { isCutOff: false, blocked: cluster.at("o").blocked });
  await cluster.start("o");
  assert.ok(!cluster.at("o").service!.isSynced);
  cluster.at("c").blocked = [];
  await cluster.pass(750);
  assert.ok(cluster.at("o").service!.isSynced && cluster.at("o").knows("app"));
});

test("a starting member has asked the voters when a majority has responded, or when no request is left", async () => {
  const cluster = await new Cluster("a", "b", "c").start();
  await cluster.stop("c");
  await cluster.revoke("app");
  const c = cluster.at("c");
  cluster.at("a").delayMs = 3000;
  cluster.at("b").delayMs = 60_000;
  await cluster.start("c");
  const knew: boolean[] = [];
  c.service!.afterAskingVoters(() => knew.push(c.knows("app")));
  assert.deepEqual([c.service!.hasAskedVoters, knew], [false, []]);
  await cluster.pass(3000);
  assert.deepEqual([c.service!.hasAskedVoters, knew], [true, [true]]);
  await cluster.stop("c");
  c.isCutOff = true;
  await cluster.start("c");
  assert.ok(c.service!.hasAskedVoters, "members that it does not know may be the only ones left");
});

test("a voter asks the others once for any number of requests for a majority", async () => {
  const cluster = await new Cluster("a", "b", "c").start();
  const [countBefore, responses] = [cluster.requestCount, [] as unknown[]];
  const request = { digest: "", waits: false, needsMajority: true };
  for (let i = 0; i < 100; i++)
    cluster.at("a").service!.answer({ id: "o", isObserver: true }, request, (each) => responses.push(each.hasMajority));
  await cluster.pass(250);
  assert.deepEqual([cluster.requestCount - countBefore, responses], [2, Array(100).fill(true)]);
});

test("with a witness, one of two voters and its observer sync without the other voter, but nothing is revoked", async () => {
  const cluster = await Object.assign(new Cluster("a", "b", "o"), { hasWitness: true }).start("a", "b");
  assert.ok((await cluster.revoke("app")).hasQuorum);
  await cluster.stop("a", "b");
  await cluster.start("b", "o");
  for (const id of ["b", "o"]) assert.ok(cluster.at(id).service!.isSynced && cluster.at(id).knows("app"));
  await cluster.stop("b");
  await cluster.start("a");
  await assert.rejects(cluster.revoke("other"), /most voters do not respond/);
});

test("a witness does not stand in for a lost registry, or for a second voter of four", async () => {
  for (const ids of ["ab", "abcd"]) {
    const cluster = Object.assign(new Cluster(...ids), { hasWitness: true });
    cluster.at("a").isLost = ids === "ab";
    await cluster.start("a");
    assert.ok(!cluster.at("a").service!.isSynced);
    await cluster.start("b");
    assert.ok(cluster.at("a").service!.isSynced);
  }
});

test("with a witness, a revocation is not acknowledged while members that could come to serve alone lack it", async () => {
  const cluster = await Object.assign(new Cluster("a", "b", "c"), { hasWitness: true }).start("a", "c");
  assert.equal((await cluster.revoke("app")).hasQuorum, false);
  // "V" is a voter that has stored it, "v" one that has not, and "l" a learner that has not.
  const isEnough = (members: string): boolean =>
    isAcknowledged(
      [...members].map((each) => ({
        role: each === "l" ? "learner" : "voter",
        state: each === "V" ? "confirmed" : "unreachable",
      })),
      true,
    );
  assert.ok(["V", "VV", "VVV", "VVVv", "VVVVv"].every(isEnough));
  assert.ok(!["Vl", "Vv", "VVl", "VVvv", "VVVvl", "VVVvv"].some(isEnough));
});

test("replicating to all fails until the last member has stored what a majority has acknowledged", async () => {
  const cluster = await new Cluster("a", "b", "c").start();
  cluster.at("b").isDiskFull = true;
  assert.ok((await cluster.revoke("app")).hasQuorum);
  const replicate = (): Promise<void> => cluster.at("a").service!.replicateToAll();
  await Promise.all([assert.rejects(replicate(), /b has not stored/), cluster.pass(9000)]);
  cluster.at("b").isDiskFull = false;
  await Promise.all([replicate(), cluster.pass(9000)]);
});

test("a change travels without the rest of the registry, except to a machine that is far behind or knows no deltas", async () => {
  const cluster = new Cluster("a", "b", "c", "o");
  const revocations = Array.from({ length: 300 }, (_, at) => {
    return { id: `s${at}`, revokedAtMs: 0, by: "", cas: ["ca"], kind: "serial", value: `s${at}` } as const;
  });
  const file = encodeRegistry(Registry.EMPTY.with({ revocations }));
  cluster.at("a").file = file;
  await cluster.start();
  const allConfirmed = "a confirmed, b confirmed, c confirmed, o confirmed";
  cluster.sentBytes = 0;
  assert.equal(statesOf(await cluster.revoke("app")), allConfirmed);
  assert.ok(cluster.sentBytes < file.length / 4, `${cluster.sentBytes} bytes were sent`);

  cluster.at("c").isCutOff = true;
  for (let count = 0; count < 20; count++) await cluster.revoke(`name${count}`);
  Object.assign(cluster.at("c"), { isCutOff: false, activeSinceMs: cluster.time.nowMs });
  await cluster.pass(2000);
  assert.equal(statesOf(await cluster.revoke("last")), allConfirmed);
  for (const id of ["b", "c", "o"]) assert.equal(cluster.at(id).file, cluster.at("a").file, id);
});
