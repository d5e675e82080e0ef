/**
 * The client's interface to time, randomness and the network. machine/node-platform.ts is the real implementation;
 * tests and the simulator pass their own.
 */
import type { Duplex } from "node:stream";
import type { Clock, Random, Timers } from "@quorate/platform";
import type { Endpoint } from "./endpoints.ts";

export interface ClientPlatform {
  /** The program name that is sent to members as the user agent, in printable ASCII. Default: none. */
  readonly program?: string;
  /** How much a member may send on a stream before the client has read it. Default: 4 MiB. */
  readonly streamWindowBytes?: number;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  /**
   * Resolves with the current IP addresses of a host, at least one, or rejects with the resolver's error. An IP address
   * resolves to itself. Default: hosts are dialed as they are.
   */
  lookup?(host: string): Promise<readonly string[]>;
  /**
   * Opens a socket to the endpoint, with TLS if it is secure. The socket may still be connecting, and reports errors as
   * events.
   */
  dial(endpoint: Endpoint): Duplex;
}
