/** The worker thread that converts etcd's data directory at startup. Started by conversion-thread.ts. */
import { parentPort, workerData } from "node:worker_threads";
import { finishConversion } from "@quorate/lifecycle";
import { type Log, type LogFields, throwIfBroken } from "@quorate/platform";
import { filesOf } from "../data-directory/staging-and-quarantine.ts";
import type { ConversionReport, ConversionRequest } from "./conversion-thread.ts";
import { importLocked } from "./in-place-conversion.ts";
import { machinePlatform } from "./staging-directory.ts";

const request = workerData as ConversionRequest;
const post = (report: ConversionReport): void => parentPort!.postMessage(report);
const logAt =
  (level: "info" | "warn" | "error") =>
  (message: string, fields: LogFields = {}): void =>
    post({ kind: "logged", level, message, fields });
const log: Log = {
  isEnabled: () => true,
  debug: () => {},
  info: logAt("info"),
  warn: logAt("warn"),
  error: logAt("error"),
};

try {
  if (request.kind === "import") await importLocked(request, log);
  else finishConversion(request, filesOf(machinePlatform(log)));
} catch (error) {
  throwIfBroken(error);
  const { message, kind, code, path } = error as NodeJS.ErrnoException & { kind?: string };
  post({ kind: "failed", message, fields: { kind, code, path } });
}
