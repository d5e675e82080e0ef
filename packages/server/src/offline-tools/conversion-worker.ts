/** The thread that converts etcd's data directory at a start. Started by conversion-thread.ts. */
import { parentPort, workerData } from "node:worker_threads";
import { finishConversion } from "@quorate/lifecycle";
import { type Log, type LogFields, throwIfBroken } from "@quorate/platform";
import { filesOf } from "../data-directory/staging-and-quarantine.ts";
import type { ConversionOrder, ConversionReport } from "./conversion-thread.ts";
import { importLocked } from "./in-place-conversion.ts";
import { machineWorld } from "./staging-directory.ts";

const order = workerData as ConversionOrder;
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
  if (order.kind === "import") await importLocked(order, log);
  else finishConversion(order, filesOf(machineWorld(log)));
} catch (error) {
  throwIfBroken(error);
  const { message, kind, code, path } = error as NodeJS.ErrnoException & { kind?: string };
  post({ kind: "failed", message, fields: { kind, code, path } });
}
