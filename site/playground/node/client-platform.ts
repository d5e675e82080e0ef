/** Replaces the client's real clock and sockets with those of the simulated process that runs the command. */
import type { ClientPlatform } from "@quorate/client/cluster";
import { currentCommand } from "./current-command.ts";

export function nodePlatform(): ClientPlatform {
  return currentCommand.get().platform;
}

/** Simulated machines are dialed by their names. */
export async function ipsOf(host: string): Promise<string[]> {
  return [host];
}
