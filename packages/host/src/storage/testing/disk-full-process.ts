/**
 * A test process that commits until it hits the file size limit, and prints the outcome. Run it as
 * `disk-full-process.ts <directory>`, under `ulimit -f`.
 */
import { randomBytes } from "node:crypto";
import { RevisionStorage, type StorageFailedError } from "@quorate/mvcc";
import { batchOf, collect, commit } from "@quorate/mvcc/testing";
import { storageMachine } from "../storage-threads.ts";

const storage = new RevisionStorage({ platform: storageMachine(), directory: process.argv[2]! });
let committed = 0;
try {
  for (; ; committed++) await commit(storage, batchOf([[`${committed + 2}/0`, randomBytes(100_000)]]));
} catch (error) {
  const { code } = error as StorageFailedError;
  process.stdout.write(JSON.stringify({ code, committed, readable: collect(storage).length }));
}
