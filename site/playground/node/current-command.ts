/**
 * Tells the replacements of Node's globals which command is calling. Each command is a simulated process, and its
 * promises settle before the next simulated event, so the caller is the process of the latest event.
 */
import type { ClientPlatform } from "@quorate/client/cluster";

export interface CommandContext {
  readonly platform: ClientPlatform;
  onInterrupt: (() => void) | null;
}

/** A worker runs one cluster, whose shell sets `get`. */
export const currentCommand = {
  get(): CommandContext {
    throw new Error("no command is running");
  },
};
