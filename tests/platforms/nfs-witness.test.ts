/**
 * Two members and a witness on a real NFS server (nfs-site.ts), with the default timeouts. A client writes to each member
 * all the time. After each fault, both members must have every acknowledged write at the revision that was acknowledged,
 * which fails too if two leaders have acknowledged writes.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { RangeRequest, RangeResponse, StatusRequest, StatusResponse } from "@quorate/api/messages";
import { type CallOptions, RpcError } from "@quorate/rpc";
import { buildSync } from "esbuild";
import { FIRST, KEY } from "../../packages/host/src/testing/witness-records.ts";
import { withoutNamespaces } from "../harness/network.ts";
import { type CommandResult, RunningCommand, sleep, until } from "../harness/processes.ts";
import { ROOT, withoutRoot, withoutTools } from "./harness.ts";
import type { Contention } from "./nfs-contender.ts";
import { type NfsMember, NfsSite, type NfsVersion, QUORATE } from "./nfs-site.ts";
import { GUEST_TIMEOUT_MS, withoutVirtualMachines } from "./virtual-machine.ts";

const VERSIONS: readonly NfsVersion[] = ["3", "4.2"];
/** With these options, a client asks the server as seldom as it can. */
const CACHING = ["nocto", "actimeo=600"];
const CONTENDER = join(ROOT, "node_modules/.cache/nfs-contender.mjs");
const CONTENDED_WRITES = 20;
/** The pause between a client's writes, which would otherwise take all of the guest's time. */
const WRITE_PAUSE_MS = 1000;
const TIMEOUT = { timeout: 3 * GUEST_TIMEOUT_MS };

const skip =
  withoutRoot() ||
  withoutVirtualMachines() ||
  withoutTools("rpc.nfsd", "nfsdcld", "rpcbind", "mount.nfs", "mkfs.ext4") ||
  withoutNamespaces();

function eventually<Found>(
  claim: string,
  find: () => Promise<Found | false | undefined> | Found | false | undefined,
): Promise<Found> {
  return until(claim, find, GUEST_TIMEOUT_MS);
}

function soon(): CallOptions {
  return { deadlineMs: performance.now() + 10_000 };
}

function unlessRpcError(error: unknown): undefined {
  if (!(error instanceof RpcError)) throw error;
  return undefined;
}

/** A client that writes new keys to one member. */
class Writer {
  /** The revision of each acknowledged key. */
  readonly acknowledged = new Map<string, number>();
  readonly #member: NfsMember;
  readonly #done: Promise<void>;
  #sentCount = 0;
  #lastAcknowledged = 0;
  #isStopped = false;

  constructor(member: NfsMember, prefix: string) {
    this.#member = member;
    this.#done = this.#write(prefix);
  }

  /** Returns a function that tells whether a write has been acknowledged that was sent after this call. */
  mark(): () => boolean {
    const sentCount = this.#sentCount;
    return () => this.#lastAcknowledged > sentCount;
  }

  async untilAcknowledged(): Promise<void> {
    await eventually(`${this.#member.name} acknowledges a write`, this.mark());
  }

  stop(): Promise<void> {
    this.#isStopped = true;
    return this.#done;
  }

  async #write(prefix: string): Promise<void> {
    while (!this.#isStopped) {
      const key = `${prefix}${++this.#sentCount}`;
      const revision = await this.#member.calls.put(key, "", soon()).catch(unlessRpcError);
      if (revision !== undefined) {
        this.acknowledged.set(key, revision);
        this.#lastAcknowledged = this.#sentCount;
      }
      await sleep(WRITE_PAUSE_MS);
    }
  }
}

describe("a witness on NFS", { skip }, () => {
  let site: NfsSite;
  const writers = new Map<NfsMember, Writer>();
  const writerAt = (member: NfsMember): Writer => writers.get(member)!;
  const otherThan = (member: NfsMember): NfsMember => site.members.find((each) => each !== member)!;

  before(async () => {
    execFileSync(process.execPath, [join(ROOT, "build/build.js")]);
    // The guest would take long to strip the types.
    const entryPoints = [join(import.meta.dirname, "nfs-contender.ts")];
    buildSync({ entryPoints, outfile: CONTENDER, bundle: true, platform: "node", format: "esm" });
    site = await NfsSite.create();
    await site.powerOn();
    for (const member of site.members) {
      for (const version of VERSIONS) {
        await member.mount(site.server, version, `/mnt/v${version}`);
        await member.mount(site.server, version, `/mnt/v${version}-caching`, CACHING);
      }
    }
  }, TIMEOUT);

  after(async () => {
    const stopped = [...writers.values()].map((writer) => writer.stop());
    await site?.dispose();
    await Promise.all(stopped);
  });

  function quorate(...args: readonly string[]): Promise<CommandResult> {
    const endpoints = site.members.filter(({ isRunning }) => isRunning).map(({ clientUrl }) => clientUrl);
    return new RunningCommand(process.execPath, [QUORATE, ...args, `--endpoints=${endpoints.join()}`]).end();
  }

  function untilStatusSays(pattern: RegExp): Promise<unknown> {
    let output = "";
    return eventually(`cluster status says ${pattern}`, async () => {
      output = (await quorate("cluster", "status")).stdout;
      if (pattern.test(output.replaceAll(/\s+/g, " "))) return true;
      // The command competes with the guests for the CPU.
      await sleep(2000);
      return false;
    }).catch((error: Error) => assert.fail(`${error.message}:\n${output}`));
  }

  function statusOf({ calls }: NfsMember): Promise<StatusResponse | undefined> {
    return calls
      .unary("etcdserverpb.Maintenance/Status", StatusRequest, StatusResponse, {}, soon())
      .catch(unlessRpcError);
  }

  /** Ends all faults of the members and the network, and waits until both members serve. */
  async function heal(): Promise<void> {
    for (const host of [site.server, ...site.members]) await host.dropPacketsTo();
    for (const member of site.members) {
      if (!member.isRunning) await member.start(site.members);
      if (!writers.has(member)) writers.set(member, new Writer(member, `${member.name}/`));
    }
    for (const writer of writers.values()) await writer.untilAcknowledged();
  }

  async function verify(): Promise<void> {
    const acknowledged = [...writers.values()].flatMap((writer) => [...writer.acknowledged]);
    const all = { key: Buffer.from("m"), rangeEnd: Buffer.from("n"), keysOnly: true };
    for (const { name, calls } of site.members) {
      const { kvs } = await eventually(`${name} lists its keys`, () =>
        calls.unary("etcdserverpb.KV/Range", RangeRequest, RangeResponse, all, soon()).catch(unlessRpcError),
      );
      const stored = new Map(kvs.map(({ key, modRevision }) => [Buffer.from(key).toString(), modRevision]));
      const lost = acknowledged.filter(([key, revision]) => stored.get(key) !== revision);
      assert.deepEqual(lost, [], `${name} has every acknowledged write`);
    }
  }

  for (const path of VERSIONS.flatMap((version) => [`/mnt/v${version}`, `/mnt/v${version}-caching`])) {
    it(`competing writers at ${path} read the newest record, and one of them wins each write`, TIMEOUT, async () => {
      const name = `contended-${path.slice("/mnt/".length)}`;
      const directory = `${path}/${name}`;
      await site.members[0].run(`mkdir ${directory}; touch ${directory}/${FIRST}`);
      for (const [i, member] of site.members.entries()) {
        const command = `'${process.execPath}' '${CONTENDER}' ${directory} ${KEY} ${10 * i + 1} ${CONTENDED_WRITES}`;
        await member.run(`(${command} || :; echo done) >/tmp/${member.name}.out 2>&1 &`);
      }
      const results: Contention[] = [];
      for (const member of site.members) {
        const file = `/tmp/${member.name}.out`;
        const output = await member.run(`until grep -qx done ${file}; do sleep 1; done; grep -vx done ${file}`);
        assert.match(output, /^\{/);
        results.push(JSON.parse(output));
      }
      assert.deepEqual(
        results.flatMap(({ problems }) => problems),
        [],
      );
      assert.deepEqual(
        results.flatMap(({ won }) => won).sort((a, b) => a - b),
        Array.from({ length: CONTENDED_WRITES }, (_, i) => i + 1),
      );
      assert.equal((await site.server.list(name)).length, 1, "no probe and no .nfs file is left");
    });
  }

  for (const version of VERSIONS) {
    describe(`version ${version}`, () => {
      const directory = `site-${version}`;
      const location = `/mnt/v${version}/${directory}`;

      /** Heals, waits until either member could take over, and resolves with the leader. */
      async function recover(): Promise<NfsMember> {
        await heal();
        await untilStatusSays(/a witness; the cluster survives 1 failure/);
        return eventually("the witness is released, and a member leads", async () => {
          if ((await site.server.record(directory)).lastIndex === null) return false;
          const statuses = await Promise.all(site.members.map(statusOf));
          return site.members.find(
            (_, i) => statuses[i] !== undefined && statuses[i].leader === statuses[i].header!.memberId,
          );
        });
      }

      async function untilEngagedBy(member: NfsMember): Promise<void> {
        const { header } = await eventually(`${member.name} tells its ID`, () => statusOf(member));
        await eventually(`${member.name} has engaged the witness`, async () => {
          const { leader, lastIndex } = await site.server.record(directory);
          return lastIndex === null && leader === header!.memberId;
        });
        await writerAt(member).untilAcknowledged();
      }

      /** Runs a test on a healthy cluster, and verifies the cluster afterwards. */
      function scenario(claim: string, test: (leader: NfsMember, follower: NfsMember) => Promise<void>): void {
        it(claim, TIMEOUT, async () => {
          try {
            const leader = await recover();
            await test(leader, otherThan(leader));
            await recover();
            await verify();
          } catch (cause) {
            const logs = await Promise.all(site.members.map(async (each) => (await each.log()).slice(-4000)));
            throw new Error([(cause as Error).message, ...logs].join("\n---\n"), { cause });
          }
        });
      }

      before(async () => {
        await heal();
        // The command's own timeouts are in the host's time, so it waits until the guest is idle enough for them.
        await untilStatusSays(/leads 2 voting members/);
        const { code, stderr } = await quorate("cluster", "witness", location);
        assert.equal(code, 0, stderr);
      }, TIMEOUT);

      scenario("each member takes over when the other's machine crashes", async (leader, follower) => {
        await leader.crash();
        await untilEngagedBy(follower);
        assert.equal(await recover(), follower);
        await follower.crash();
        await untilEngagedBy(leader);
      });

      scenario("of two members that reach only the share, one acknowledges writes", async (leader, follower) => {
        await follower.dropPacketsTo(leader);
        await leader.dropPacketsTo(follower);
        const hasAcknowledged = new Map(site.members.map((member) => [member, writerAt(member).mark()]));
        const winner = await eventually("a member continues", () =>
          site.members.find((each) => hasAcknowledged.get(each)!()),
        );
        await untilStatusSays(new RegExp(`${winner.name} has engaged the witness`));
        const loser = otherThan(winner);
        await eventually(`${loser.name} has no leader`, async () => (await statusOf(loser))?.leader === 0n);
        await writerAt(winner).untilAcknowledged();
        assert.equal(hasAcknowledged.get(loser)!(), false);
      });

      scenario("a leader that gets no responses from its peer and the share is replaced", async (leader, follower) => {
        await site.server.dropPacketsTo(leader);
        await follower.dropPacketsTo(leader);
        await leader.dropPacketsTo(follower);
        const hasAcknowledged = writerAt(leader).mark();
        await untilEngagedBy(follower);
        assert.equal(hasAcknowledged(), false);
      });

      scenario("an engagement outlasts a power loss of the server", async (leader, follower) => {
        await follower.crash();
        await untilEngagedBy(leader);
        const { sequence } = await site.server.record(directory);
        await site.server.powerOff();
        await writerAt(leader).untilAcknowledged();
        await site.server.powerOn();
        const record = await site.server.record(directory);
        assert.ok(record.sequence >= sequence && record.lastIndex === null);
      });

      scenario(
        "a member whose peer crashes while the server is down takes over after its restart",
        async (leader, follower) => {
          await site.server.powerOff();
          await leader.crash();
          const hasAcknowledged = writerAt(follower).mark();
          await site.server.powerOn();
          // The crashed machine reclaims nothing, so the server cannot end its grace period early.
          assert.ok(await site.server.isInGracePeriod());
          if (version !== "3") assert.equal(hasAcknowledged(), false);
          await untilEngagedBy(follower);
        },
      );

      scenario("the members serve, stop and start while the mount hangs, and report it", async (leader, follower) => {
        await site.server.dropPacketsTo(leader, follower);
        await untilStatusSays(/m\d, m\d cannot reach the witness at \S+: .*not respond.* Writes continue, but/);
        // A member replaces a worker that hangs, and the old one must not stay behind.
        const worker = await eventually("the leader has a worker", async () => (await leader.workers())[0]);
        await eventually("the hung worker has exited", async () => !(await leader.workers()).includes(worker));
        for (const writer of writers.values()) await writer.untilAcknowledged();
        await follower.stop();
        await follower.start(site.members);
        for (const writer of writers.values()) await writer.untilAcknowledged();
        const next = await recover();
        await next.stop();
        await untilEngagedBy(otherThan(next));
      });
    });
  }
});
