/**
 * Two members that mount a share of Linux's NFS server. All three are in one virtual machine, whose clock they share, on a
 * bridge without a route. Each has its own network, mount and UTS namespaces, so each member has its own NFS client: its
 * connection, client ID and caches.
 */
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { initialClusterOf, memberFlags } from "@quorate/local-cluster/member-flags";
import type { WitnessRecord } from "@quorate/raft";
import { decodeRecord } from "../../packages/host/src/witness/record-codec.ts";
import { type Host, NamespacedNetwork } from "../harness/network.ts";
import { until } from "../harness/processes.ts";
import { Calls } from "../harness/rpc.ts";
import { ROOT } from "./harness.ts";
import { GUEST_TIMEOUT_MS, VirtualMachine } from "./virtual-machine.ts";

/** The length of an NFSv4 lease and of the grace period. It exceeds the time after which a member kills its worker. */
const LEASE_SECONDS = 20;
export const QUORATE: string = join(ROOT, "dist/quorate.js");
const UNUSED_MAC_ADDRESS = "02:00:00:00:00:01";

/** EXT4_IOC_SHUTDOWN with NOLOGFLUSH: the file system loses what is not on its disk yet, as in a power loss. */
const LOSE_POWER = `perl -e 'open(F, "<", "/disk") && ioctl(F, 0x8004587d, $flags = pack("L", 2)) or die $!'`;

export type NfsVersion = "3" | "4.2";

/** A set of namespaces that stands for a machine. */
class GuestHost {
  readonly name: string;
  readonly address: string;
  protected readonly machine: VirtualMachine;
  /** The ID of the process that keeps the namespaces. */
  protected holder = 0;

  constructor(name: string, address: string, machine: VirtualMachine) {
    this.name = name;
    this.address = address;
    this.machine = machine;
  }

  /** Makes new namespaces, and connects them to the bridge. */
  async powerOn(): Promise<void> {
    const macAddress = `02:00:00:00:01:${this.address.split(".")[3]}`;
    const holder = await this.machine.run(`
      unshare -n -m -u sleep 1000000 &
      while [ /proc/$!/ns/uts -ef /proc/1/ns/uts ]; do usleep 1000; done
      /sbin/ip link add ${this.name} up master hosts type veth peer name eth0 address ${macAddress} netns $!
      echo $!`);
    this.holder = Number(holder);
    await this.run(`
      hostname ${this.name}
      ip link set lo up
      ip addr add ${this.address}/24 dev eth0`);
  }

  /** Runs a script in the namespaces, as {@link VirtualMachine.run} does. */
  run(script: string): Promise<string> {
    return this.machine.run(`nsenter -t ${this.holder} -n -m -u sh -e <<'END'\n${script}\nEND`);
  }

  /** Silently drops the packets to these hosts, and to no others. */
  async dropPacketsTo(...others: readonly GuestHost[]): Promise<void> {
    const drops = others.map(({ address }) => `ip neigh replace ${address} lladdr ${UNUSED_MAC_ADDRESS} dev eth0`);
    await this.run(["ip neigh flush dev eth0 nud permanent", ...drops].map((each) => `/sbin/${each}`).join("\n"));
  }
}

export class NfsServer extends GuestHost {
  /** Starts the kernel's server, which exports ext4 with `sync`. Nothing but the disk is left of an earlier start. */
  override async powerOn(): Promise<void> {
    await super.powerOn();
    await this.run(`
      mkdir -p /disk /var/lib/nfs /var/run
      mount -t tmpfs none /run
      mkdir /run/rpc_pipefs /run/rpcbind
      mount -t ext4 /dev/ram0 /disk
      mkdir -p /disk/state /disk/share
      chown 65534:65534 /disk/share
      mount --bind /disk/state /var/lib/nfs
      touch /var/lib/nfs/etab /var/lib/nfs/rmtab
      sync
      mount -t rpc_pipefs none /run/rpc_pipefs
      mount -t nfsd none /proc/fs/nfsd
      rpcbind
      nfsdcld --pipefsdir /run/rpc_pipefs
      exportfs -i -o rw,sync,no_subtree_check,fsid=0 '*:/disk/share'
      rpc.mountd
      rpc.nfsd --lease-time ${LEASE_SECONDS} --grace-time ${LEASE_SECONDS}
      ip link set eth0 up`);
  }

  async powerOff(): Promise<void> {
    await this.run(`
      ip link del eth0
      ${LOSE_POWER}
      rpc.nfsd 0
      for each in /proc/[0-9]*; do
        if [ $each/ns/net -ef /proc/$$/ns/net ] && [ $each != /proc/$$ ]; then kill -KILL \${each#/proc/}; fi
      done
      echo 1 | tee /proc/net/rpc/*/flush >/dev/null
      until umount /var/lib/nfs; do usleep 100000; done
      umount /disk`);
  }

  async isInGracePeriod(): Promise<boolean> {
    return (await this.run("cat /proc/fs/nfsd/v4_end_grace")) === "N";
  }

  /** Lists a directory of the share, on the server's own disk. */
  async list(directory: string): Promise<string[]> {
    return (await this.run(`ls -1A /disk/share/${directory} | cat`)).split("\n");
  }

  /** Reads the record in a directory of the share. */
  record(directory: string): Promise<WitnessRecord> {
    return until("the server has one record", async () => {
      const records = (await this.list(directory)).map(decodeRecord).filter((each) => each !== "corrupt");
      return records.length === 1 && records[0]!;
    });
  }
}

export class NfsMember extends GuestHost {
  readonly calls: Calls = new Calls(2379, this.address);
  readonly clientUrl: string = `http://${this.address}:2379`;
  readonly peerUrl: string = `http://${this.address}:2380`;
  isRunning = false;
  /** The ID of the member's last process, which leads its own session. */
  #pid = 0;

  /** Mounts the share with the kernel's defaults, such as `hard`, and these options. */
  async mount(server: NfsServer, version: NfsVersion, path: string, options: readonly string[] = []): Promise<void> {
    // NFSv3's locks would need another daemon, and a witness takes none.
    const [source, own] = version === "3" ? ["/disk/share", ["nolock"]] : ["/", []];
    const all = [`vers=${version}`, "nosharecache", ...own, ...options];
    await this.run(
      `ip link set eth0 up; mkdir -p ${path}; mount.nfs ${server.address}:${source} ${path} -o ${all.join()}`,
    );
  }

  async start(members: readonly NfsMember[]): Promise<void> {
    const { name, clientUrl, peerUrl } = this;
    const flags = memberFlags({ name, clientUrl, peerUrl, dataDirectory: `/tmp/${name}` }, initialClusterOf(members));
    const pid = await this.run(`
      ip link set eth0 up
      setsid '${process.execPath}' '${QUORATE}' serve ${flags.join(" ")} </dev/null >>/tmp/${name}.log 2>&1 &
      echo $!`);
    this.#pid = Number(pid);
    this.isRunning = true;
  }

  /** Kills the member and its worker. Its NFS client falls silent first, and so hands no state back to the server. */
  async crash(): Promise<void> {
    this.isRunning = false;
    await this.run(`ip link set eth0 down; kill -KILL -${this.#pid}`);
  }

  /** Sends SIGTERM, and waits until neither the member nor a worker is left. */
  async stop(): Promise<void> {
    this.isRunning = false;
    await this.run(`kill ${this.#pid}`);
    await until(`${this.name} has exited`, async () => (await this.#processes()).length === 0, GUEST_TIMEOUT_MS);
  }

  /** Returns the IDs of the member's workers, including killed ones that are blocked in the kernel. */
  async workers(): Promise<number[]> {
    return (await this.#processes()).filter((id) => id !== this.#pid);
  }

  async #processes(): Promise<number[]> {
    const inSession = `cat /proc/[0-9]*/stat 2>/dev/null | awk '$6 == ${this.#pid} { print $1 }'`;
    return ((await this.machine.run(inSession)).match(/\d+/g) ?? []).map(Number);
  }

  log(): Promise<string> {
    return this.machine.run(`cat /tmp/${this.name}.log`);
  }
}

export class NfsSite {
  readonly server: NfsServer;
  readonly members: readonly [NfsMember, NfsMember];
  readonly #machine: VirtualMachine;
  readonly #network: NamespacedNetwork;
  readonly #directory = mkdtempSync(join(tmpdir(), "quorate-nfs-"));

  /** Starts to boot the virtual machine. Call {@link powerOn} next, and {@link dispose} in any case. */
  static async create(): Promise<NfsSite> {
    const network = new NamespacedNetwork();
    return new NfsSite(network, await network.addHost());
  }

  private constructor(network: NamespacedNetwork, host: Host) {
    this.#network = network;
    const ip = (line: string): unknown => execFileSync(...host.command("ip", line.split(" ")));
    ip("link add guests up type bridge");
    ip("tuntap add tap0 mode tap");
    for (const device of ["eth0", "tap0"]) ip(`link set ${device} master guests up`);
    const modules = ["bridge", "veth", "brd", "crc32c_generic", "ext4", "nfsd", "nfsv3", "nfsv4"];
    const machine = new VirtualMachine({ directory: this.#directory, host, tap: "tap0", modules });
    const addressOf = (number: number): string => host.address.replace(/\d+$/, String(number));
    this.#machine = machine;
    this.server = new NfsServer("server", addressOf(10), machine);
    this.members = [new NfsMember("m1", addressOf(11), machine), new NfsMember("m2", addressOf(12), machine)];
  }

  /** Starts the server, and the members' machines without the members. */
  async powerOn(): Promise<void> {
    await this.#machine.run(`
      printf 'root:x:0:0::/:/bin/sh\\n_rpc:x:100:100::/:/bin/sh\\n' >/etc/passwd
      mkfs.ext4 -q -b 4096 /dev/ram0
      /sbin/ip link add hosts up type bridge
      /sbin/ip link set eth0 up master hosts`);
    for (const host of [this.server, ...this.members]) await host.powerOn();
  }

  async dispose(): Promise<void> {
    for (const { calls } of this.members) calls.close();
    await this.#machine.powerOff();
    this.#network.dispose();
    rmSync(this.#directory, { recursive: true });
  }
}
