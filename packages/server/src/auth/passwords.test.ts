import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { getPriority, platform } from "node:os";
import { test } from "node:test";
import { MachineRandom } from "@quorate/host/system/random";
import { type LogFields, silentLog } from "@quorate/platform";
import { ManualPlatform } from "@quorate/platform/simulated";
import { ManualTime } from "@quorate/platform/testing";
import type { PasswordCall } from "../../../member/src/services/auth/passwords.ts";
import {
  type PasswordRequest,
  Passwords,
  type PasswordThreadListener,
  passwordsOf,
  type StartPasswordThread,
} from "./passwords.ts";

/** A fake bcrypt thread whose responses the test supplies. */
class FakeThread {
  readonly asked: PasswordRequest[] = [];
  readonly owners: PasswordThreadListener[] = [];
  endedCount = 0;
  readonly start: StartPasswordThread = (owner) => {
    this.owners.push(owner);
    return {
      ask: (request) => this.asked.push(request),
      end: () => {
        this.endedCount++;
      },
    };
  };
  get owner(): PasswordThreadListener {
    return this.owners.at(-1)!;
  }
  verified(isRight: boolean): void {
    this.owner.answered({ kind: "verified", isRight });
  }
}

const OPEN: PasswordCall = { isOpen: true, connection: {} };
/** A fake random source that always picks the last queue position. */
const LAST = { below: (bound: number) => bound - 1 };
const HASH = "$2a$04$XZhCtnJPHBSDJAcVtnIgHevBVRpTjVKsQD1O6AKpd/.r8RIOmttl2";
const OTHER_HASH = "$2a$04$yeIQA8d3kll0I1kyhyWlEuFL0HTQ3iziFDRbeCG1PRJk9WX3l/RYm";

function setUp(): { world: ManualPlatform; thread: FakeThread; passwords: Passwords } {
  const deps = new ManualPlatform();
  const thread = new FakeThread();
  return {
    world: deps,
    thread,
    passwords: new Passwords({ cost: 5, timers: deps, random: LAST, log: silentLog, startThread: thread.start }),
  };
}

/** The outcomes that a check has reported, in order. */
function verifying(
  passwords: Passwords,
  {
    user = "alice",
    hash = HASH,
    password = "abc",
    call = OPEN,
  }: Partial<Record<"user" | "hash" | "password", string>> & { call?: PasswordCall } = {},
): string[] {
  const heard: string[] = [];
  passwords.verify({ user, hash: Buffer.from(hash), password, call }, (outcome) => heard.push(outcome));
  return heard;
}

function hashing(passwords: Passwords, password: string): string[] {
  const heard: string[] = [];
  passwords.hash(password, OPEN, (result) =>
    heard.push(typeof result === "string" ? result : Buffer.from(result).toString()),
  );
  return heard;
}

test("the thread starts at the first job and stops after 30 idle seconds", () => {
  const { world: deps, thread, passwords } = setUp();
  assert.equal(thread.owners.length, 0);
  const first = verifying(passwords);
  assert.equal(thread.owners.length, 1);
  thread.verified(true);
  assert.deepEqual(first, ["right"]);
  assert.equal(deps.fireNext(deps.nowMs + 29_999), false);
  assert.equal(thread.endedCount, 0);
  assert.equal(deps.fireNext(deps.nowMs + 1), true);
  assert.equal(thread.endedCount, 1);
  assert.equal(deps.timerCount, 0);
  verifying(passwords, { user: "bob" });
  assert.equal(thread.owners.length, 2);
});

test("one job runs at a time, the others in the order they came", () => {
  const { thread, passwords } = setUp();
  const right = verifying(passwords, { user: "a" });
  const wrong = verifying(passwords, { user: "b", password: "nope" });
  const hashed = hashing(passwords, "new");
  assert.equal(thread.asked.length, 1);
  thread.verified(true);
  assert.deepEqual([right, wrong, hashed], [["right"], [], []]);
  assert.equal(thread.asked.length, 2);
  thread.verified(false);
  assert.deepEqual(thread.asked[2], { kind: "hash", password: "new", cost: 5 });
  thread.owner.answered({ kind: "hashed", hash: HASH });
  assert.deepEqual([wrong, hashed], [["wrong"], [HASH]]);
});

test("a correct password is cached only for its user and stored hash", () => {
  const { thread, passwords } = setUp();
  verifying(passwords);
  thread.verified(true);
  assert.deepEqual(verifying(passwords), ["right"], "at once");
  assert.equal(thread.asked.length, 1);
  const others = [{ user: "alic" }, { user: "bob" }, { password: "abcd" }, { password: "ab" }, { hash: OTHER_HASH }];
  for (const other of others) assert.deepEqual(verifying(passwords, other), []);
  for (const _ of others) thread.verified(false);
  assert.equal(thread.asked.length, 1 + others.length);
});

test("a wrong password is never cached", () => {
  const { thread, passwords } = setUp();
  verifying(passwords, { password: "nope" });
  thread.verified(false);
  assert.deepEqual(verifying(passwords, { password: "nope" }), []);
  assert.equal(thread.asked.length, 2);
});

test("a dropped user's password is verified again", () => {
  const { thread, passwords } = setUp();
  verifying(passwords);
  thread.verified(true);
  passwords.dropUser("bob");
  assert.deepEqual(verifying(passwords), ["right"]);
  passwords.dropUser("alice");
  assert.deepEqual(verifying(passwords), []);
});

test("1,024 correct passwords are cached, and the least recently used is evicted", () => {
  const { thread, passwords } = setUp();
  for (let i = 0; i < 1024; i++) {
    verifying(passwords, { user: `u${i}` });
    thread.verified(true);
  }
  assert.deepEqual(verifying(passwords, { user: "u0" }), ["right"]);
  verifying(passwords, { user: "one more" });
  thread.verified(true);
  assert.deepEqual(verifying(passwords, { user: "u0" }), ["right"]);
  assert.deepEqual(verifying(passwords, { user: "u1" }), []);
});

test("a thousand concurrent logins of one user cost one bcrypt run", () => {
  const { thread, passwords } = setUp();
  const heard = Array.from({ length: 1000 }, () => verifying(passwords));
  assert.equal(thread.asked.length, 1);
  thread.verified(true);
  for (const each of heard) assert.deepEqual(each, ["right"]);
  assert.equal(thread.asked.length, 1);
});

test("4,096 jobs can wait, and the next fails with TooManyRequests", () => {
  const { thread, passwords } = setUp();
  const heard = Array.from({ length: 4097 }, (_, i) => verifying(passwords, { user: `u${i}` }));
  assert.deepEqual(verifying(passwords, { user: "late" }), ["TooManyRequests"]);
  assert.deepEqual(hashing(passwords, "late"), ["TooManyRequests"]);
  assert.deepEqual(verifying(passwords, { user: "u4096" }), [], "shares a job that waits");
  thread.verified(true);
  assert.deepEqual(heard[0], ["right"]);
  assert.deepEqual(verifying(passwords, { user: "late" }), []);
});

test("guessing one user's password does not make other users wait", () => {
  const { thread, passwords } = setUp();
  for (let i = 0; i < 65; i++) assert.deepEqual(verifying(passwords, { password: `guess ${i}` }), []);
  const bobs = verifying(passwords, { user: "bob", password: "bob's" });
  const hashed = hashing(passwords, "new");
  for (let i = 0; i < 2; i++) thread.verified(false);
  assert.equal(thread.asked[2]!.password, "bob's");
  thread.verified(true);
  assert.deepEqual(bobs, ["right"]);
  assert.equal(thread.asked[3]!.password, "new");
  thread.owner.answered({ kind: "hashed", hash: HASH });
  assert.deepEqual(hashed, [HASH]);
});

test("password guessing does not lock the user out: when 64 checks wait, the next evicts a random one", () => {
  const { thread, passwords } = setUp();
  const guesses = Array.from({ length: 65 }, (_, i) => verifying(passwords, { password: `guess ${i}` }));
  const right = verifying(passwords, { password: "right" });
  assert.deepEqual(guesses.at(-1), ["TooManyRequests"]);
  for (let i = 0; i < 64; i++) thread.verified(false);
  thread.verified(true);
  assert.deepEqual(right, ["right"]);
  assert.deepEqual(guesses[63], ["wrong"]);
  assert.deepEqual(verifying(passwords, { password: "guess 64" }), [], "whoever was pushed out may come again");
});

test("jobs that no call waits for are dropped, which frees queue space", () => {
  const { thread, passwords } = setUp();
  verifying(passwords, { user: "first" });
  const gone = { isOpen: true, connection: {} };
  const heard = Array.from({ length: 64 }, (_, i) => verifying(passwords, { password: `guess ${i}`, call: gone }));
  const shared = verifying(passwords, { password: "guess 63" });
  gone.isOpen = false;
  assert.deepEqual(verifying(passwords, { password: "one more" }), []);
  thread.verified(true);
  assert.equal(thread.asked.length, 2);
  assert.equal(thread.asked[1]!.password, "guess 63");
  thread.verified(true);
  assert.deepEqual(shared, ["right"]);
  assert.deepEqual(heard[0], ["Timeout"]);
});

test("a job that runs for two minutes is given up, and the next has a new thread", () => {
  const { world: deps, thread, passwords } = setUp();
  const first = verifying(passwords);
  const second = verifying(passwords, { user: "bob" });
  assert.equal(deps.fireNext(deps.nowMs + 120_000), true);
  assert.deepEqual(first, ["Timeout"]);
  assert.equal(thread.endedCount, 1);
  assert.equal(thread.owners.length, 2);
  thread.verified(true);
  assert.deepEqual(second, ["right"]);
});

test("a crashed thread fails only its current job", () => {
  const { thread, passwords } = setUp();
  const first = verifying(passwords);
  const second = verifying(passwords, { user: "bob" });
  thread.owner.lost(new Error("out of memory"));
  assert.deepEqual(first, ["Timeout"]);
  thread.verified(false);
  assert.deepEqual(second, ["wrong"]);
});

test("waiting calls fail when the server stops, and no job starts afterwards", () => {
  const { world: deps, thread, passwords } = setUp();
  const heard = [verifying(passwords), verifying(passwords, { user: "bob" }), hashing(passwords, "x")];
  passwords.stop();
  assert.deepEqual(heard, [["Stopped"], ["Stopped"], ["Stopped"]]);
  assert.equal(thread.endedCount, 1);
  assert.equal(deps.timerCount, 0);
  assert.deepEqual(verifying(passwords), ["Stopped"]);
});

test("an invalid hash matches no password, and takes as long to check as a valid one", () => {
  const { thread, passwords } = setUp();
  for (const hash of [
    "",
    "x",
    HASH.slice(0, 59),
    HASH.replace("$04$", "$03$"),
    HASH.replace("$04$", "$32$"),
    `$3${HASH.slice(2)}`,
  ]) {
    assert.deepEqual(verifying(passwords, { hash }), [], hash);
    const asked = thread.asked.at(-1)!;
    assert.deepEqual(asked, {
      kind: "verify",
      password: "abc",
      hash: { cost: 5, salt: ".".repeat(22), digest: ".".repeat(31) },
    });
    thread.verified(false);
  }
});

test("a password of more than 72 bytes is not hashed, whatever its number of characters", () => {
  const { thread, passwords } = setUp();
  assert.deepEqual(hashing(passwords, "é".repeat(36)), []);
  assert.deepEqual(hashing(passwords, `${"é".repeat(36)}x`), ["PasswordTooLong"]);
  assert.deepEqual(hashing(passwords, "x".repeat(73)), ["PasswordTooLong"]);
  assert.equal(thread.asked.length, 1);
});

test("an out-of-range cost selects 10, with a warning", () => {
  const deps = new ManualPlatform();
  const warned: (LogFields | undefined)[] = [];
  const log = { ...silentLog, warn: (_message: string, fields?: LogFields) => warned.push(fields) };
  for (const given of [4, 31]) passwordsOf({ bcryptCostConfigured: given }, { timers: deps, random: LAST, log });
  assert.equal(warned.length, 0);
  for (const given of [0, 3, 32, 2 ** 40])
    passwordsOf({ bcryptCostConfigured: given }, { timers: deps, random: LAST, log });
  assert.deepEqual(
    warned.map((fields) => fields?.["given-cost"]),
    [0, 3, 32, 2 ** 40],
  );
});

const LONG = "x".repeat(72);

/** Hashes from golang.org/x/crypto/bcrypt, which etcd uses, and whether that library accepts the password for each. */
const MADE_BY_GO: readonly [string, string, boolean][] = [
  ["", "$2a$04$p2dZUtk.UQSvOqceD8YVR.4CIlYNeOpMIg9fzEAndzz4Z1sTv74z6", true],
  ["123", "$2a$04$yeIQA8d3kll0I1kyhyWlEuFL0HTQ3iziFDRbeCG1PRJk9WX3l/RYm", true],
  ["124", "$2a$04$H73W9v/FELtwcPoCejakB.opvAMe1y3ZUX6wgdAXit0JHUtu8EVn.", false],
  ["pässwörd€😀", "$2a$04$VX9qPHZqzGtZwm79TidT7OagR59AXKfgerOYRKa7Dnj7239xZFNRC", true],
  ["a\u0000b", "$2a$04$ITF/GA9aECW.mISm9kKzHumxKlqPfoJjyNqjZi/zEmUsMrZMrhjLi", true],
  ["a\u0000c", "$2a$04$fa.SSECpn6bxIRM1VKLQrOKAdmAtJDh4Nur0nr/7ctumr03qBA6bO", false],
  [LONG, "$2a$04$EWg3.0N7LuAqQGWzTh8Sne9aN9wHoxS4pwk.UB7wnG186qZTrThYC", true],
  // Only 72 bytes are looked at when a password is checked.
  [`${LONG}y`, "$2a$04$U4mlsrGP3sflN0pFF3gtBeY97RJdbCE57Py7ZmUAAB11v55lG.Jv.", true],
  [`${LONG}${"y".repeat(100_000)}`, "$2a$04$U4mlsrGP3sflN0pFF3gtBeY97RJdbCE57Py7ZmUAAB11v55lG.Jv.", true],
  [LONG.slice(1), "$2a$04$q8ROCe..UJlTSu4yn0q5AO0L/mQ.XIXOO2wPla6jD0QcXS8IqwsSi", false],
  [`${LONG.slice(2)}éz`, "$2a$04$DrVcvmYPSfgY2x9XXKHvFedEcwFjg3s0xCu6Dz9axKvshwy9CllGe", true],
  [`${LONG.slice(3)}€😀`, "$2a$04$XeRZtUvAAC7rN2v7rkI.qeVZWC5PS0bGWhN/KQDev7oqPTHn2DpBS", true],
  [`${LONG.slice(1)}😀`, "$2a$04$dKySBE1xt54ontofSGYGs.pXP5ieD4HpuEazzAwEfqnQi06PDZ2Gi", false],
  // The letter after "$2" does not change the algorithm.
  ["abc", "$2b$04$XZhCtnJPHBSDJAcVtnIgHevBVRpTjVKsQD1O6AKpd/.r8RIOmttl2", true],
  ["abc", "$2y$04$XZhCtnJPHBSDJAcVtnIgHevBVRpTjVKsQD1O6AKpd/.r8RIOmttl2", true],
  ["abc", "$2$04$XZhCtnJPHBSDJAcVtnIgHevBVRpTjVKsQD1O6AKpd/.r8RIOmttl2", true],
  ["abc", "$3a$04$XZhCtnJPHBSDJAcVtnIgHevBVRpTjVKsQD1O6AKpd/.r8RIOmttl2", false],
  ["abc", "$2a$04$XZhCtnJPHBSDJAcVtnIgHevBVRpTjVKsQD1O6AKpd/.r8RIOmttl", false],
  ["abc", "", false],
];

test("the thread accepts exactly the passwords that Go's bcrypt accepts, and verifies its own hashes", async (t) => {
  const passwords = new Passwords({
    cost: 4,
    timers: new ManualTime(),
    random: new MachineRandom(),
    log: silentLog,
  });
  t.after(() => passwords.stop());
  const verify = (password: string, hash: Uint8Array): Promise<string> =>
    new Promise((resolve) => passwords.verify({ user: "alice", hash, password, call: OPEN }, resolve));
  for (const [password, hash, isRight] of MADE_BY_GO) {
    assert.equal(
      await verify(password, Buffer.from(hash)),
      isRight ? "right" : "wrong",
      `${hash} ${password.slice(0, 80)}`,
    );
  }
  for (const password of ["", "123", "pässwörd€😀", LONG]) {
    const hash = await new Promise<Uint8Array>((resolve) =>
      passwords.hash(password, OPEN, (result) => {
        assert.ok(typeof result !== "string", String(result));
        resolve(result);
      }),
    );
    assert.match(Buffer.from(hash).toString(), /^\$2a\$04\$[./A-Za-z0-9]{53}$/);
    assert.equal(await verify(password, hash), "right");
    assert.equal(await verify(`${password.slice(1)}?`, hash), "wrong");
  }
});

test("the event loop keeps running while passwords are hashed", async (t) => {
  const passwords = new Passwords({
    cost: 9,
    timers: new ManualTime(),
    random: new MachineRandom(),
    log: silentLog,
  });
  t.after(() => passwords.stop());
  let turns = 0;
  let isDone = false;
  const turn = (): void => {
    turns++;
    if (!isDone) setImmediate(turn);
  };
  turn();
  await new Promise<void>((resolve) => passwords.hash("x", OPEN, () => resolve()));
  isDone = true;
  assert.ok(turns > 20, `${turns} turns`);
});

test("the thread has the priority of the process, so that busy programs do not starve a login", {
  skip: platform() !== "linux" && "needs /proc",
}, async (t) => {
  const before = nicenessOfThreads();
  const passwords = new Passwords({
    cost: 4,
    timers: new ManualTime(),
    random: new MachineRandom(),
    log: silentLog,
  });
  t.after(() => passwords.stop());
  await new Promise<void>((resolve) => passwords.hash("x", OPEN, () => resolve()));
  const after = nicenessOfThreads();
  const started = [...after].filter(([id]) => !before.has(id)).map(([, niceness]) => niceness);
  assert.deepEqual([...new Set(started)], [getPriority(0)]);
});

/** Returns the nice value of each thread of this process, by thread ID. */
function nicenessOfThreads(): Map<string, number> {
  const found = new Map<string, number>();
  for (const id of readdirSync("/proc/self/task")) {
    let stat: string;
    try {
      stat = readFileSync(`/proc/self/task/${id}/stat`, "utf8");
    } catch {
      // The thread has exited since the directory was listed.
      continue;
    }
    // The nice value is the 17th field after the name, which may contain any character.
    found.set(id, Number(stat.slice(stat.lastIndexOf(")") + 2).split(" ")[16]));
  }
  return found;
}
