/** What this package uses of the machine. machine/node-platform.ts has the real one; tests and the simulator pass their own. */
import type { Duplex } from "node:stream";
import type { Clock, Random, Timers } from "@quorate/platform";
import type { Endpoint } from "./endpoints.ts";

export interface ClientPlatform {
  /** How the program names itself to members: printable ASCII. Default: it does not. */
  readonly program?: string;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  /** A new socket to the member, connected or connecting, with TLS if the endpoint says so. Errors are reported by the socket. */
  dial(endpoint: Endpoint): Duplex;
}
