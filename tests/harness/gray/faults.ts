/** The gray failures of a testbed's members. Each proves that it took effect, so that no test passes for lack of a fault. */
import assert from "node:assert/strict";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import type { ClusterMember } from "../cluster.ts";
import { RunningCommand, sleep } from "../processes.ts";
import type { PacketRule } from "./peer-links.ts";
import type { Testbed } from "./testbed.ts";

/** Resolves once the fault has begun. */
export type Fault = (testbed: Testbed, victim: ClusterMember) => Promise<Heal>;

/** Ends a fault, and resolves with the evidence of its effect. Rejects if it had none. */
export type Heal = () => Promise<string>;

const QUOTA_PERIOD_MS = 100;
const QUOTA_CHECK_MS = 5;
const CLOCK_TICK_MS = 10;

export const stalledDisk: Fault = async (testbed, victim) => {
  const thaw = await testbed.volumeOf(victim).stall();
  return async () => {
    await thaw();
    return "a write waited throughout";
  };
};

/** Needs a testbed that intercepts syncs. */
export function slowSyncs(delayMs: number): Fault {
  return async (testbed, victim) => {
    const control = testbed.syncControlOf(victim);
    const setting = `${delayMs}\n`;
    writeFileSync(control, setting);

    return async () => {
      const count = readFileSync(control).length - setting.length;
      rmSync(control);
      return evidence(count, "syncs delayed");
    };
  };
}

export const cutFromPeers: Fault = peerLink({ lossShare: 1 });
export const allCutFromPeers: Fault = (testbed) => applyRules(testbed, [{ lossShare: 1 }]);
export const lossyLink: Fault = peerLink({ lossShare: 0.2 });
/** As on a path whose MTU is too small, and which sends no ICMP. */
export const largePacketsDropped: Fault = peerLink({ aboveBytes: 1200, lossShare: 1 });
export const thinLink: Fault = peerLink({ bitsPerSecond: 400_000 });

/** The member's packets reach its peers, and theirs do not reach it. */
export const deaf: Fault = (testbed, { host }) => applyRules(testbed, [{ to: host.address, lossShare: 1 }]);

export const cutFromLeader: Fault = async (testbed, { host }) => {
  const leader = (await testbed.cluster.leader()).host;
  return applyRules(testbed, [
    { from: host.address, to: leader.address, lossShare: 1 },
    { from: leader.address, to: host.address, lossShare: 1 },
  ]);
};

/** Applies the rule to each direction of the member's peer link. */
export function peerLink(rule: PacketRule): Fault {
  return (testbed, { host }) =>
    applyRules(testbed, [
      { ...rule, from: host.address },
      { ...rule, to: host.address },
    ]);
}

/** Drops packets to the member's peer port. The connections that the member itself opens keep working. */
export function firewalledPeerPort(dropped: "all packets" | "new connections"): Fault {
  return async (testbed, victim) => {
    const { address, ports } = victim.host;
    const isSynOnly = dropped === "new connections";
    const heal = await applyRules(testbed, [{ to: address, port: ports.peer, isSynOnly, lossShare: 1 }]);

    // The peers may need no new connection during the fault. The shell keeps the time, because it may start slowly.
    const { host } = testbed.cluster.members.find((member) => member !== victim)!;
    const script = `(: < /dev/tcp/${address}/${ports.peer}) & sleep 1; kill $!`;
    const canary = new RunningCommand(...host.command("bash", ["--norc", "-c", script]));

    return async () => {
      assert.equal((await canary.end()).code, 0, "a connection to the peer port is still pending after a second");
      return heal();
    };
  };
}

/** Lets the member's process run for only a tenth of each period. */
export function starved(periodMs: number): Fault {
  return async (_, victim) => {
    let isHealed = false;
    let stopCount = 0;

    const throttle = async (): Promise<void> => {
      while (!isHealed && victim.state === "running") {
        victim.pause();
        await sleep(0.9 * periodMs);
        if (victim.hasExited) return;
        if (isStopped(victim.pid!)) stopCount++;
        victim.resume();
        await sleep(0.1 * periodMs);
      }
    };
    const throttling = throttle();

    return async () => {
      isHealed = true;
      await throttling;
      return evidence(stopCount, "stops of the process");
    };
  };
}

/**
 * Gives the member's threads together at most `share` of one core in each 100 ms, as a container's CPU limit does. Unlike
 * with {@link starved}, that share does not depend on how busy the machine is.
 */
export function throttled(share: number): Fault {
  return async (_, victim) => {
    const startedMs = performance.now();
    const usedBeforeMs = cpuMsOf(victim.pid!);
    const usedMs = (): number => cpuMsOf(victim.pid!) - usedBeforeMs;
    let allowedMs = 0;
    let periodEndMs = startedMs;
    let stopCount = 0;

    const timer = setInterval(() => {
      // Unused time is lost, except for what the kernel's coarse counter may not show yet.
      for (; periodEndMs <= performance.now(); periodEndMs += QUOTA_PERIOD_MS)
        allowedMs = Math.min(allowedMs, usedMs() + CLOCK_TICK_MS) + share * QUOTA_PERIOD_MS;

      const isOverQuota = usedMs() >= allowedMs;
      if (isOverQuota && victim.state === "running") {
        victim.pause();
        stopCount++;
      } else if (!isOverQuota && victim.state === "paused") victim.resume();
    }, QUOTA_CHECK_MS);

    return async () => {
      clearInterval(timer);
      const percent = (100 * usedMs()) / (performance.now() - startedMs);
      if (victim.state === "paused") victim.resume();
      return evidence(stopCount, `stops of the process, which got ${percent.toFixed(1)} % of a core`);
    };
  };
}

/** Returns the user and system time of all the process's threads. */
function cpuMsOf(pid: number): number {
  const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  return (Number(fields[11]) + Number(fields[12])) * CLOCK_TICK_MS;
}

/** True if the kernel reports that a signal has stopped the process. */
export function isStopped(pid: number): boolean {
  return /^State:\s+T/m.test(readFileSync(`/proc/${pid}/status`, "utf8"));
}

/** Returns the result of a {@link Heal}, such as "12 syncs delayed". Throws unless the count is positive. */
export function evidence(count: number, effects: string): string {
  assert.ok(count > 0, `the fault had no effect: ${count} ${effects}`);
  return `${count} ${effects}`;
}

async function applyRules({ links }: Testbed, rules: readonly PacketRule[]): Promise<Heal> {
  await links.setRules(rules);
  return async () => evidence(await links.setRules([]), "packets dropped or delayed");
}
