/**
 * The two files through which `quorate cluster rejoin` asks a member to switch clusters, and learns the outcome:
 * `<data-dir>/member/rejoin` and `<data-dir>/rejoin.json`.
 */
import { readFileSync, rmSync } from "node:fs";
import { markerPath } from "@quorate/lifecycle";
import { exists } from "../system/file-lookup.ts";
import { removeFileDurably, writePrivateFile } from "../system/private-file.ts";
import { isRoot, ownerFor } from "./file-ownership.ts";

export interface SwitchOutcome {
  /** True if the member has switched clusters. If false, nothing has changed. */
  readonly isDone: boolean;
  /** A user-facing message: where the old data is and how to recover it, or why nothing has changed. */
  readonly text: string;
}

/**
 * Writes a request to switch clusters, which the member picks up immediately or at its next start. Throws file system
 * errors.
 */
export function requestSwitch(dataDirectory: string, text: string): void {
  rmSync(outcomePath(dataDirectory), { force: true });
  writePrivateFile(markerPath(dataDirectory, "switchRequested"), text, isRoot() ? ownerFor(dataDirectory) : undefined);
}

/** Deletes the request to switch clusters. Returns false if the member has already picked up the request. */
export function withdrawSwitch(dataDirectory: string): boolean {
  return removeFileDurably(markerPath(dataDirectory, "switchRequested"));
}

/** Returns the outcome of the last request to switch clusters, or null if there is no outcome yet. */
export function switchOutcomeIn(dataDirectory: string): SwitchOutcome | null {
  const path = outcomePath(dataDirectory);
  return exists(path) ? (JSON.parse(readFileSync(path, "utf8")) as SwitchOutcome) : null;
}

/** Stores the outcome of a request for the command. Throws file system errors. */
export function writeSwitchOutcome(dataDirectory: string, outcome: SwitchOutcome): void {
  writePrivateFile(outcomePath(dataDirectory), JSON.stringify(outcome));
}

function outcomePath(dataDirectory: string): string {
  return `${dataDirectory}/rejoin.json`;
}
