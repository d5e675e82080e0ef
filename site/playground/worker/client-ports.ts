/** Runs the real gRPC server in each member's process, and connects commands to it by simulated sockets. */
import type { Endpoint } from "@quorate/client/cluster";
import { type RpcHooks, RpcServer } from "@quorate/rpc";
import { FakeSocket } from "@quorate/rpc/testing";
import { ClusterActor } from "../../../packages/sim/src/actor.ts";
import type { Cluster } from "../../../packages/sim/src/cluster/cluster.ts";
import type { SimNode } from "../../../packages/sim/src/cluster/node.ts";
import type { SimProcess } from "../../../packages/sim/src/cluster/process.ts";
import { CLIENT_PORT } from "./cluster-setup.ts";

interface End {
  readonly socket: FakeSocket;
  readonly process: SimProcess;
}

export class ClientPorts extends ClusterActor<Cluster> {
  readonly #hooks: RpcHooks;
  readonly #servers = new WeakMap<SimProcess, RpcServer>();
  /** Maps each open end of a connection to its other end. */
  readonly #peers = new Map<End, End>();

  constructor(cluster: Cluster, hooks: RpcHooks) {
    super(cluster);
    this.#hooks = hooks;
  }

  started({ process, machine: { methods } }: SimNode): void {
    this.#servers.set(process, new RpcServer({ methods, clock: process, timers: process, hooks: this.#hooks }));
  }

  ended(_node: SimNode, process: SimProcess): void {
    this.closeAllOf(process);
  }

  dial(process: SimProcess, { host, port }: Endpoint): FakeSocket {
    const near = { socket: new FakeSocket(), process };
    const node = this.cluster.nodes.find(({ name }) => name === host);
    if (node?.state !== "up" || port !== CLIENT_PORT) {
      const code = node === undefined ? "ENOTFOUND" : "ECONNREFUSED";
      process.deliver(() => near.socket.destroy(Object.assign(new Error(`connect ${code} ${host}:${port}`), { code })));
      return near.socket;
    }
    const far = { socket: new FakeSocket(), process: node.process };
    this.#pipe(near, far);
    this.#pipe(far, near);
    far.process.deliver(() => this.#servers.get(far.process)!.accept(far.socket.asDuplex()));
    return near.socket;
  }

  /** Closes the sockets of a process that has exited, as the kernel does. */
  closeAllOf(process: SimProcess): void {
    for (const end of this.#peers.keys()) if (end.process === process) this.#close(end);
  }

  #pipe(from: End, to: End): void {
    this.#peers.set(from, to);
    from.socket.peer = (bytes) => to.process.deliver(() => to.socket.destroyed || to.socket.emit("data", bytes));
    from.socket.once("close", () => this.#close(from));
  }

  #close(end: End): void {
    const peer = this.#peers.get(end);
    this.#peers.delete(end);
    peer?.process.deliver(() => peer.socket.destroy());
  }
}
