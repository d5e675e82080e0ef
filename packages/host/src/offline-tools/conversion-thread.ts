/**
 * Converts an etcd data directory to Quorate's format at startup (in-place-conversion.ts), in a worker thread
 * (conversion-worker.ts). Reading etcd's WAL, building the key index and copying files between volumes are synchronous
 * and take seconds. Meanwhile the event loop must respond to probes and to systemd's watchdog.
 */
import { getHeapStatistics } from "node:v8";
import { Worker } from "node:worker_threads";
import type { MemberPaths } from "@quorate/lifecycle";
import type { Log, LogFields } from "@quorate/platform";

export interface ImportSettings extends MemberPaths {
  readonly maxLearners: number;
}

/** "import" converts etcd's files; "finish" completes or rolls back an interrupted conversion. */
export type ConversionRequest =
  ({ readonly kind: "import" } & ImportSettings) | ({ readonly kind: "finish" } & MemberPaths);

export type ConversionReport =
  | {
      readonly kind: "logged";
      readonly level: "info" | "warn" | "error";
      readonly message: string;
      readonly fields: LogFields;
    }
  /**
   * An Error loses its custom properties when it crosses threads, so `fields` carries its `kind`, `code` and `path`.
   */
  | { readonly kind: "failed"; readonly message: string; readonly fields: object };

const MEBIBYTE = 1024 * 1024;

/**
 * Runs the conversion, and settles after the thread has exited. The caller must hold the directory lock until then.
 * Rejects with a copy of the thread's error.
 */
export function convertInThread(request: ConversionRequest, log: Log): Promise<void> {
  // The worker's script is still on disk: the thread starts right after the process does, so an upgrade cannot have
  // removed the script yet.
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
  worker.on("error", (error: Error) => {
    // An error from a worker thread is a clone without its class, so compare the name.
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
