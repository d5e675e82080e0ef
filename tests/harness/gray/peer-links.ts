/**
 * A network in which the packets between members take links of their own, on which they can be dropped and delayed.
 * Clients reach every member over the bridge, whatever happens to those.
 *
 *      clients ─── bridge ───┬────────┬────────┐
 *                          eth0     eth0     eth0
 *                           m1       m2       m3        a namespace and one address each
 *                          peer     peer     peer
 *      injector/switch.go ───┴────────┴────────┘
 */
import { ip, type NamespacedHost, NamespacedNetwork } from "../network.ts";
import { RunningCommand } from "../processes.ts";

/** The packets that a rule matches; by default all. */
export interface PacketMatch {
  readonly from?: string;
  readonly to?: string;
  /** The destination port. */
  readonly port?: number;
  /** True to match only the packets that open a connection. */
  readonly isSynOnly?: boolean;
  readonly aboveBytes?: number;
}

/** What happens to the matching packets; by default nothing. */
export interface PacketRule extends PacketMatch {
  /** In [0, 1]. */
  readonly lossShare?: number;
  /** The rate that they share, behind a queue of 400 ms. */
  readonly bitsPerSecond?: number;
  readonly delayMs?: number;
}

/** A busy CPU does not slow a real network down. */
const SWITCH_NICENESS = -15;

export class PeerLinks extends NamespacedNetwork {
  readonly #switch: RunningCommand;

  /** `injector` is the path of the compiled program. */
  constructor(injector: string) {
    super();
    const env = { ...process.env, GOMAXPROCS: "1" };
    this.#switch = new RunningCommand("nice", [`--adjustment=${SWITCH_NICENESS}`, injector, "switch"], { env });
  }

  override async addHost(): Promise<NamespacedHost> {
    const host = await super.addHost();
    const { namespace, address } = host;
    await this.#command({ device: namespace, address });
    ip("link", "set", namespace, "netns", namespace, "name", "peer", "up");

    // The lower half of the subnet has the members, and not the test's own address.
    const members = address.replace(/\d+$/, "0/25");
    ip("-n", namespace, "route", "add", members, "dev", "peer", "src", address);
    return host;
  }

  /** Replaces the rules. Resolves with the number of packets that the former ones have dropped or delayed. */
  setRules(rules: readonly PacketRule[]): Promise<number> {
    return this.#command({ rules });
  }

  override dispose(): void {
    void this.#switch.stop();
    super.dispose();
  }

  async #command(command: object): Promise<number> {
    this.#switch.write(`${JSON.stringify(command)}\n`);
    return Number(await this.#switch.line());
  }
}
