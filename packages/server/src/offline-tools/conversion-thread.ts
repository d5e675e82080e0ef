/**
 * Runs the work of in-place-conversion.ts at a start in a thread (conversion-worker.ts). Reading etcd's WAL, building the key index and copying files
 * between volumes are synchronous and take seconds, during which the event loop has to answer probes and systemd's watchdog.
 */
import { getHeapStatistics } from "node:v8";
import { Worker } from "node:worker_threads";
import type { MemberPaths } from "@quorate/lifecycle";
import type { Log, LogFields } from "@quorate/platform";

export interface ConversionRequest extends MemberPaths {
  /** "finish": complete or undo an interrupted conversion. */
  readonly kind: "import" | "finish";
}

export type ConversionReport =
  | {
      readonly kind: "logged";
      readonly level: "info" | "warn" | "error";
      readonly message: string;
      readonly fields: LogFields;
    }
  /** A cloned Error keeps only its message, so `fields` has its `kind`, `code` and `path`. */
  | { readonly kind: "failed"; readonly message: string; readonly fields: object };

const MEBIBYTE = 1024 * 1024;

/** The caller holds the directory's lock until this settles, which is after the thread has ended. Rejects with a copy of its error. */
export function convertInThread(request: ConversionRequest, log: Log): Promise<void> {
  // The thread starts right after the process, so its script is still installed.
  const extension = import.meta.url.endsWith(".ts") ? "ts" : "js";
  const worker = new Worker(new URL(`./conversion-worker.${extension}`, import.meta.url), {
    name: "quorate-conversion",
    workerData: request,
    execArgv: [],
    // The thread builds the key index, so it needs as much memory as the member.
    resourceLimits: { maxOldGenerationSizeMb: Math.floor(getHeapStatistics().heap_size_limit / MEBIBYTE) },
  });
  let failure: Error | null = null;
  worker.on("message", (report: ConversionReport) => {
    if (report.kind === "logged") log[report.level](report.message, report.fields);
    else failure = Object.assign(new Error(report.message), report.fields);
  });
  worker.on("error", (error) => {
    // It comes as a copy, which has lost its class.
    if (error.name === "BrokenInvariant") throw error;
    failure = new Error(`the conversion's thread has crashed: ${error.message}`, { cause: error });
  });
  return new Promise((resolve, reject) => {
    worker.on("exit", (code) => {
      if (failure === null && code === 0) resolve();
      else reject(failure ?? new Error(`the conversion thread exited with code ${code}`));
    });
  });
}
