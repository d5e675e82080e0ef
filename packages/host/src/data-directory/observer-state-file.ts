/**
 * Reads and writes `<data-dir>/observer.json`. This file marks the data directory as that of an observer, even if
 * --observer is omitted or the WAL is unreadable. It also caches the members' last known URLs. The file is outside of
 * `member/`, so it survives when that directory is moved into quarantine.
 */
import { observerFilePath } from "@quorate/lifecycle";
import { exists, textIfPresent } from "../system/file-lookup.ts";
import { removeFileDurably, writePrivateFile } from "../system/private-file.ts";

export interface ObserverState {
  /** The ID of the cluster to follow, in hexadecimal, or "" if it is unknown. */
  readonly clusterId: string;
  readonly peerUrls: readonly string[];
}

export function hasObserverState(dataDirectory: string): boolean {
  return exists(observerFilePath(dataDirectory));
}

/**
 * Reads the state file. Returns empty values if it is missing or corrupt. Throws the system's error if it cannot be read,
 * because an observer without data or a cluster ID follows any cluster that answers.
 */
export function readObserverState(dataDirectory: string): ObserverState {
  const text = textIfPresent(observerFilePath(dataDirectory)) ?? "";
  try {
    const { clusterId, peerUrls } = JSON.parse(text) as ObserverState;
    if ([clusterId, ...peerUrls].every((each) => typeof each === "string"))
      return { clusterId, peerUrls: [...peerUrls] };
  } catch {
    // The observer writes the file again once it knows its cluster.
  }
  return { clusterId: "", peerUrls: [] };
}

/** Writes the state file durably. Throws file system errors. */
export function writeObserverState(dataDirectory: string, state: ObserverState): void {
  writePrivateFile(observerFilePath(dataDirectory), `${JSON.stringify(state)}\n`);
}

export function removeObserverState(dataDirectory: string): void {
  removeFileDurably(observerFilePath(dataDirectory));
}
