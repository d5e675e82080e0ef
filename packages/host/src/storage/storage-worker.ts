/**
 * A worker thread of the storage engine. It runs the writer, which handles requests until it is closed, or one
 * background task, or a format conversion. Started by storage-threads.ts.
 */
import { parentPort, workerData } from "node:worker_threads";
import {
  runTask,
  StorageWriter,
  serializeError,
  type Task,
  type WriterRequest,
  type WriterSetup,
} from "@quorate/mvcc/storage-thread";
import { collectInBackground } from "../system/background-collection.ts";
import { fenceWith, type Holdings } from "../system/write-fence.ts";
import { CpuYielder } from "./cpu-yielder.ts";
import type { ConversionMessage } from "./legacy-format/conversion.ts";
import { storageDisk } from "./storage-disk.ts";

export type StorageWork =
  | { readonly kind: "writer"; readonly setup: WriterSetup }
  | { readonly kind: "conversion"; readonly directories: readonly string[] }
  /** `cancelled[0]` becomes nonzero when the task should stop. */
  | { readonly kind: "task"; readonly task: Task; readonly cancelled: Int32Array<SharedArrayBuffer> };

export interface StorageWorkerData {
  readonly work: StorageWork;
  readonly isSynced: boolean;
  /** What the member holds of the database. Default: there is no member. */
  readonly holdings?: Holdings | undefined;
}

/** A null request closes the writer. */
export interface WriterCall extends Pick<StorageWorkerData, "holdings"> {
  readonly request: WriterRequest | null;
}

/**
 * During background maintenance, the thread sleeps after each unit of work for as long as that work took, up to this
 * limit, to leave CPU and disk to other work.
 */
const PAUSE_MS_MAX = 20;
/** Node has no sched_yield, so the thread yields its core by sleeping this long. */
const YIELD_MS = 0.02;
/**
 * A member starts a flush at 16 MiB (write-behind.ts), so a commit of this many bytes has waited for this thread. The
 * thread then does not sleep until it has caught up, because the member would soon hold back writes (bench/pods.ts).
 */
const BEHIND_BYTES = 20 * 1024 * 1024;
/**
 * A new manifest leaves several dead copies of the metadata tables. From this size on they are collected at once, because
 * V8 would let up to 64 MB accumulate.
 */
const LARGE_TABLES_BYTES = 512 * 1024;

const { work, isSynced, holdings } = workerData as StorageWorkerData;
const port = parentPort!;
const machine = storageDisk(isSynced);
fenceWith(holdings);

if (work.kind === "task") {
  port.postMessage(runTask(machine, work.task, () => Atomics.load(work.cancelled, 0) !== 0));
} else if (work.kind === "conversion") {
  const { convertDirectories } = await import("./legacy-format/conversion.ts");
  const post = (message: ConversionMessage): void => port.postMessage(message);
  try {
    convertDirectories(machine, work.directories, (progress) => post({ kind: "progress", progress }));
    post({ kind: "end", problem: null });
  } catch (error) {
    post({ kind: "end", problem: serializeError(error) });
  }
} else {
  const never = new Int32Array(new SharedArrayBuffer(4));
  let isBehind = false;
  const sleep = (ms: number): void => {
    if (!isBehind) Atomics.wait(never, 0, 0, ms);
  };
  const yielder = new CpuYielder({ monotonicMs: () => performance.now(), yield: () => sleep(YIELD_MS) });
  const writer = new StorageWriter({ ...machine, worked: (sizeBytes) => yielder.worked(sizeBytes) }, work.setup);
  port.on("message", (call: WriterCall) => {
    const { request } = call;
    fenceWith(call.holdings);
    if (request === null) {
      writer.close();
      port.close();
      return;
    }
    if (request.kind === "commit") {
      isBehind = request.batch.regions.reduce((sum, { start, end }) => sum + end - start, 0) > BEHIND_BYTES;
    }
    const startedMs = performance.now();
    yielder.begin();
    const answer = writer.handle(request);
    const isReclaiming = request.kind === "tidy" || request.kind === "defragment";
    if (isReclaiming) sleep(Math.min(performance.now() - startedMs, PAUSE_MS_MAX));
    port.postMessage(answer);

    const newTablesBytes = answer.kind === "done" ? (answer.section?.length ?? 0) : 0;
    if (newTablesBytes >= LARGE_TABLES_BYTES) void collectInBackground();
  });
}
