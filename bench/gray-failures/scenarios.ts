/** The rows of the benchmark. m1 leads when the fault begins, and the follower that a row speaks of is m2. */
import { readFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import {
  cutFromLeader,
  cutFromPeers,
  deaf,
  evidence,
  type Fault,
  firewalledPeerPort,
  isStopped,
  largePacketsDropped,
  lossyLink,
  peerLink,
  slowSyncs,
  stalledDisk,
  thinLink,
  throttled,
} from "../../tests/harness/gray/faults.ts";
import { RunningCommand, sleep } from "../../tests/harness/processes.ts";
import { startGoClients } from "./clients.ts";

export interface Scenario {
  /** The short name by which BENCH_ROWS selects it. */
  readonly id: string;
  readonly title: string;
  readonly fault: Fault;
  readonly victim: Role;
  /** From this long after the fault begins, clients must not notice it. Default: the row must only not get worse. */
  readonly deadlineSeconds?: number;
  /** What each member runs, where "subject" is the measured system. Default: three of it. */
  readonly members?: readonly ("subject" | "etcd" | "before")[];
  /** True if Quorate has a witness in place of the last member. Default: false. */
  readonly hasWitness?: boolean;
  /** True if the fault delays syncs. Default: false. */
  readonly interceptsSyncs?: boolean;
  /** True if the fault loads the CPU, so that no other cluster may run. Default: false. */
  readonly runsAlone?: boolean;
  /** The clients that get a row in the results. Default: "go". */
  readonly clients?: readonly string[];
}

type Role = "leader" | "follower";

const SHORT_STALL_MS = 3000;
const PAUSE_MS = 2000;
const PAUSE_PERIOD_MS = 12_000;

const noFault: Fault = async () => async () => "no fault";

const killed: Fault = async (_, victim) => {
  const { reason } = await victim.end("SIGKILL");
  return async () => {
    await victim.start();
    return `exited with ${reason}`;
  };
};

const shortStall: Fault = async (testbed, victim) => {
  const heal = await stalledDisk(testbed, victim);
  const healed = sleep(SHORT_STALL_MS).then(heal);
  return () => healed;
};

const greedyClient: Fault = async (testbed, victim) => {
  const stop = await startGoClients<number>("greedy", testbed, [victim]);
  return async () => evidence(await stop(), "lists of 1 MB served");
};

const overload: Fault = async (testbed) => {
  const stop = await startGoClients<number>("overload", testbed);
  return async () => evidence(await stop(), "transactions late or failed");
};

/** Stops this process and its children: the members, their network and the clients. */
const pausedMachine: Fault = async () => {
  let pauseCount = 0;
  const pause = (): void => {
    const children = readFileSync(`/proc/self/task/${process.pid}/children`, "utf8").trim().split(" ").map(Number);
    for (const pid of children) process.kill(pid, "SIGSTOP");
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, PAUSE_MS);
    if (children.every(isStopped)) pauseCount++;
    for (const pid of children) process.kill(pid, "SIGCONT");
  };
  setImmediate(pause);
  const timer = setInterval(pause, PAUSE_PERIOD_MS);

  return async () => {
    clearInterval(timer);
    return evidence(pauseCount, "pauses of all processes");
  };
};

/** The faults of one member that clients with all endpoints must not notice. */
export const SURVIVED: readonly Scenario[] = [
  ...ofEitherRole("disk", "'s disk stalls", stalledDisk, { leader: 5, follower: 5 }),
  ...ofEitherRole("cut", " is cut from its peers", cutFromPeers, { leader: 5, follower: 5 }),
  {
    id: "cut-from-leader",
    title: "a follower is cut from the leader",
    fault: cutFromLeader,
    victim: "follower",
    deadlineSeconds: 5,
  },
  ...ofEitherRole("deaf", " is deaf", deaf, { leader: 5, follower: 5 }),
  ...ofEitherRole("loss", "'s peer link loses 20 %", lossyLink, { leader: 15, follower: 10 }).map(withPinnedClient),
  ...ofEitherRole("mtu", "'s peer link drops large packets", largePacketsDropped, { leader: 15, follower: 10 }),
  ...ofEitherRole("thin", "'s peer link has 400 kbit/s", thinLink, { leader: 15, follower: 10 }),
  {
    id: "throttled-leader",
    title: "the leader gets 10 % of a core",
    fault: throttled(0.1),
    victim: "leader",
    deadlineSeconds: 15,
  },
  {
    id: "starved-leader",
    title: "the leader gets 7 % of a core on a busy machine",
    fault: onBusyMachine(throttled(0.07)),
    victim: "leader",
    deadlineSeconds: 15,
    runsAlone: true,
  },
  {
    id: "firewall-all",
    title: "the leader's peer port drops all packets",
    fault: firewalledPeerPort("all packets"),
    victim: "leader",
    deadlineSeconds: 10,
  },
  {
    id: "firewall-new",
    title: "the leader's peer port drops new connections",
    fault: firewalledPeerPort("new connections"),
    victim: "leader",
    deadlineSeconds: 10,
  },
  {
    id: "syncs-leader",
    title: "the leader's syncs take 200 ms",
    fault: slowSyncs(200),
    victim: "leader",
    interceptsSyncs: true,
  },
  {
    id: "syncs-follower",
    title: "a follower's syncs take 200 ms",
    fault: slowSyncs(200),
    victim: "follower",
    interceptsSyncs: true,
  },
  { id: "greedy", title: "one greedy client", fault: greedyClient, victim: "leader", runsAlone: true },
];

/** The cases that a member could make worse by sending its clients away, or by replacing the leader. */
export const UNHARMED: readonly Scenario[] = [
  { id: "healthy", title: "no fault", fault: noFault, victim: "leader" },
  {
    id: "single",
    title: "a single member's disk stalls for 3 s",
    fault: shortStall,
    victim: "leader",
    members: ["subject"],
  },
  {
    id: "single-slow",
    title: "a single member's syncs take 700 ms",
    fault: slowSyncs(700),
    victim: "leader",
    members: ["subject"],
    interceptsSyncs: true,
  },
  { id: "election", title: "the leader is killed", fault: killed, victim: "leader", clients: ["go@m2", "no-retry@m2"] },
  {
    id: "stall-leader",
    title: "the leader's disk stalls for 3 s",
    fault: shortStall,
    victim: "leader",
    clients: ["go@m1", "no-retry@m1"],
  },
  {
    id: "stall-follower",
    title: "a follower's disk stalls for 3 s",
    fault: shortStall,
    victim: "follower",
    clients: ["go@m2", "no-retry@m2"],
  },
  {
    id: "all-disks-200",
    title: "all syncs take 200 ms",
    fault: atEveryMember(slowSyncs(200)),
    victim: "leader",
    interceptsSyncs: true,
  },
  {
    id: "all-disks-1200",
    title: "all syncs take 1.2 s",
    fault: atEveryMember(slowSyncs(1200)),
    victim: "leader",
    interceptsSyncs: true,
  },
  { id: "starved-follower", title: "a follower gets 5 % of a core", fault: throttled(0.05), victim: "follower" },
  { id: "limited-leader", title: "the leader gets 8 % of a core", fault: throttled(0.08), victim: "leader" },
  { id: "frozen-leader", title: "the leader gets 3 % of a core", fault: throttled(0.03), victim: "leader" },
  { id: "overload", title: "general overload", fault: overload, victim: "leader", runsAlone: true },
  {
    id: "far-leader",
    title: "the leader is 150 ms away, each way",
    fault: peerLink({ delayMs: 150 }),
    victim: "leader",
  },
  {
    id: "far-follower",
    title: "a follower is 150 ms away, each way",
    fault: peerLink({ delayMs: 150 }),
    victim: "follower",
  },
  { id: "paused", title: "the machine pauses for 2 s every 12 s", fault: pausedMachine, victim: "leader" },
  {
    id: "witness-disk",
    title: "with a witness (etcd: a third member), the leader's disk stalls",
    fault: stalledDisk,
    victim: "leader",
    hasWitness: true,
  },
  {
    id: "witness-loss",
    title: "with a witness (etcd: a third member), a follower's peer link loses 20 %",
    fault: lossyLink,
    victim: "follower",
    hasWitness: true,
  },
  ...mixedWith("etcd", "etcd"),
  ...mixedWith("before", "the earlier build"),
];

function ofEitherRole(id: string, predicate: string, fault: Fault, deadlines: Record<Role, number>): Scenario[] {
  return (["leader", "follower"] as const).map((victim) => ({
    id: `${id}-${victim}`,
    title: `${victim === "leader" ? "the" : "a"} ${victim}${predicate}`,
    fault,
    victim,
    deadlineSeconds: deadlines[victim],
  }));
}

/** Adds a row for a client that knows only the sick member, which may refuse what it could have served slowly. */
function withPinnedClient(scenario: Scenario): Scenario {
  return { ...scenario, clients: ["go", scenario.victim === "leader" ? "go@m1" : "go@m2"] };
}

function mixedWith(other: "etcd" | "before", name: string): Scenario[] {
  return [
    {
      id: `mixed-${other}-disk`,
      title: `beside two members of ${name}, a follower's disk stalls`,
      fault: stalledDisk,
      victim: "follower",
      members: [other, "subject", other],
    },
    {
      id: `mixed-${other}-loss`,
      title: `${name} leads, and its peer link loses 20 %`,
      fault: lossyLink,
      victim: "leader",
      members: [other, "subject", "subject"],
    },
  ];
}

function atEveryMember(fault: Fault): Fault {
  return async (testbed) => {
    const heals = await Promise.all(testbed.cluster.members.map((member) => fault(testbed, member)));
    return async () => (await Promise.all(heals.map((heal) => heal()))).join(", ");
  };
}

function onBusyMachine(fault: Fault): Fault {
  return async (testbed, victim) => {
    const spin = (): RunningCommand => new RunningCommand("sh", ["-c", "while :; do :; done"]);
    const spinners = Array.from({ length: availableParallelism() }, spin);
    const heal = await fault(testbed, victim);

    return async () => {
      await Promise.all(spinners.map((spinner) => spinner.stop()));
      return heal();
    };
  };
}
