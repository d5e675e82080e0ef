/**
 * `<data-dir>/observer.json` says that the directory is an observer's, also without --observer and when its log cannot be read, and
 * where the members were last. It lies beside `member/`, so it stays when that is moved aside.
 */
import { existsSync, readFileSync, rmSync } from "node:fs";
import { observerFilePath } from "@quorate/lifecycle";
import { writePrivateFile } from "../system/private-file.ts";

export interface ObserverState {
  /** The cluster to follow, hexadecimal; "" if that is not known. */
  readonly clusterId: string;
  readonly peerUrls: readonly string[];
}

export function hasObserverState(dataDirectory: string): boolean {
  return existsSync(observerFilePath(dataDirectory));
}

/** One that is missing or cannot be read says nothing. */
export function readObserverState(dataDirectory: string): ObserverState {
  try {
    const { clusterId, peerUrls } = JSON.parse(readFileSync(observerFilePath(dataDirectory), "utf8")) as ObserverState;
    if ([clusterId, ...peerUrls].every((each) => typeof each === "string"))
      return { clusterId, peerUrls: [...peerUrls] };
  } catch {}
  return { clusterId: "", peerUrls: [] };
}

/** Durably. Throws the system's error. */
export function writeObserverState(dataDirectory: string, state: ObserverState): void {
  writePrivateFile(observerFilePath(dataDirectory), `${JSON.stringify(state)}\n`);
}

export function removeObserverState(dataDirectory: string): void {
  rmSync(observerFilePath(dataDirectory), { force: true });
}
