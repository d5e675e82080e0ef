/** Witness records and directories for the tests of witness stores. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { newWitnessRecord, type WitnessRecord } from "@quorate/raft";
import { encodeKey, encodeRecord } from "../witness/record-codec.ts";

export function firstRecord(witnessId = 0xbn): WitnessRecord {
  return newWitnessRecord({ clusterId: 0xc1n, witnessId });
}

export function successorOf(record: WitnessRecord, vote = 1n): WitnessRecord {
  return { ...record, sequence: record.sequence + 1, vote };
}

export const KEY: string = encodeKey(firstRecord());
export const FIRST: string = encodeRecord(firstRecord());
/** Two encoded records that compete to replace {@link FIRST}. */
export const NEXT: string = encodeRecord(successorOf(firstRecord()));
export const RIVAL: string = encodeRecord(successorOf(firstRecord(), 2n));

/** Returns an empty directory that is removed after the test. */
export function witnessDirectory(t: TestContext): string {
  const path = mkdtempSync(join(tmpdir(), "quorate-"));
  t.after(() => rmSync(path, { recursive: true, force: true }));
  return path;
}
