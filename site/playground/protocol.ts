/**
 * The messages between the page and its worker. The worker has no clock: it answers each request with one frame, and
 * time passes only when the page asks for that. A hidden tab therefore costs nothing, and no queue can grow.
 */
export type Topology = "members" | "witness";
export type MachineAction = "kill" | "cut power" | "pause" | "restore";

export type Action =
  | { readonly kind: "line"; readonly text: string; readonly columns?: number }
  | { readonly kind: "end input" }
  | { readonly kind: "interrupt"; readonly commandId: number }
  | { readonly kind: "machine"; readonly name: string; readonly action: MachineAction }
  | { readonly kind: "toggle link"; readonly ends: Ends }
  | { readonly kind: "restore all" }
  | { readonly kind: "guide"; readonly step: number };

export type Request =
  | { readonly kind: "start"; readonly topology: Topology }
  | { readonly kind: "advance"; readonly byMs: number }
  | { readonly kind: "step" }
  | Action;

export const WITNESS = "witness";
/** The names of two machines. */
export type Ends = readonly [string, string];

export interface Frame {
  readonly nowMs: number;
  readonly machines: readonly MachineView[];
  readonly links: readonly { readonly ends: Ends; readonly isCut: boolean }[];
  readonly messages: readonly MessageView[];
  readonly status: StatusView;
  readonly acknowledgedCount: number;
  /** Null from a violation until a leader's database has been read. */
  readonly lostCount: number | null;
  /** Why the cluster accepts no more actions, or null. */
  readonly haltReason: string | null;
  /** What the commands have printed since the previous frame. */
  readonly output: readonly Output[];
  readonly commands: readonly CommandView[];
  readonly guide: GuideView;
}

export interface MachineView {
  readonly name: string;
  readonly state: "running" | "starting" | "paused" | "killed" | "no power";
  readonly role: string;
  readonly term: number;
  readonly detail: string;
  /** The same indexes for every member. `term` is null where its WAL has no entry. */
  readonly log: readonly { readonly index: number; readonly term: number | null; readonly isCommitted: boolean }[];
}

export interface MessageView {
  readonly from: string;
  readonly to: string;
  readonly kind: "heartbeat" | "entries" | "vote";
  readonly label: string;
  /** The part of the link that the message has crossed, from 0 to 1. */
  readonly progress: number;
}

export interface StatusView {
  readonly health: string;
  readonly leadership: string;
  readonly findings: readonly {
    readonly severity: string;
    readonly title: string;
    readonly advice: string;
    readonly command: string;
  }[];
}

export interface CommandView {
  readonly id: number;
  readonly line: string;
  readonly isReading: boolean;
}

export interface Output {
  readonly command: Pick<CommandView, "id" | "line">;
  readonly kind: "command" | "stdin" | "stdout" | "stderr";
  readonly text: string;
}

export interface GuideView {
  /** The guided step that was begun last, from 0; -1 before the first. */
  readonly step: number;
  readonly state: "running" | "done" | "interrupted";
  readonly text: string;
}
