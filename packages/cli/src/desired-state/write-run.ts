/** Connects the writer with a cluster, the progress line and the process's signals. */

import type { Failure, Store, Target, TxnRequest } from "@quorate/changes";
import { AccessError, LimitError, NoSpaceError, StoreError, UnknownOutcomeError } from "@quorate/client";
import { type Cluster, methods, pause } from "@quorate/client/cluster";
import { CommandError, EXIT } from "../command/errors.ts";
import { stopSignal } from "../command/signals.ts";
import { isTxnTooLarge } from "../history/history-reader.ts";
import type { Output } from "../session/output-format.ts";
import { errorKindOf } from "../session/session-command.ts";

export interface WriteRun extends Pick<Target, "settled"> {
  readonly cluster: Cluster;
  readonly output: Output;
  /** Returns a clause that says how far the writing has got. */
  state(): string;
  /** A sentence that says how to resume. */
  readonly resumeHint: string;
}

const LARGE_OPERATIONS = 32;
const PAUSE_MS = 500;
/** A transaction's timeout grows by the time that a link of 256 kbit/s needs for it and those before it. */
const SLOW_LINK_BYTES_PER_MS = 32;

/**
 * Runs `write`. The first signal lets the transactions in flight finish, so that the count is accurate. A second signal
 * terminates the process. Rejects with CommandError or StoreError, after it has said how far the writing has got.
 */
export async function runWrites<Result>(run: WriteRun, write: (target: Target) => Promise<Result>): Promise<Result> {
  const { cluster, output, state, resumeHint } = run;
  const store = storeOf(cluster);
  using stop = stopSignal({ memory: output.memory });

  let hasLostResponse = false;

  try {
    const result = await write({
      savesMemory: output.memory?.isInMemberContainer === true,
      txn(request) {
        output.progress(state);
        return store.txn(request).catch((error: unknown) => {
          if (failureOf(error) === "lost") hasLostResponse = true;
          throw error;
        });
      },
      failureOf: store.failureOf,
      pause: () => pause(cluster.platform.timers, PAUSE_MS),
      settled: run.settled,
      isStopped: () => stop.aborted,
    });
    if (!stop.aborted) return result;
  } catch (error) {
    output.notice(stoppedText(error, { state: state(), resumeHint, hasLostResponse }));
    if (!(error instanceof NoSpaceError)) throw error;

    const cause = new Error(
      "Freeing space is for root, with `quorate space`. It compacts the history that has the old values, so root should first run\n" +
        "`quorate snapshot save FILE`. `undelete` and `revert` read it with --from FILE",
    );
    throw new CommandError(error.message, { cause });
  }

  output.notice(`Stopped: ${state()}. ${resumeHint}`);
  throw new CommandError("", { code: EXIT.interrupted });
}

/** How far a command has got when an error stops it. */
interface Progress {
  /** A clause such as "applied 3 of 9 changes". */
  readonly state: string;
  readonly resumeHint: string;
  /** True if an earlier request has an unknown outcome. */
  readonly hasLostResponse: boolean;
}

/** Says how far the writing has got. A permission or a limit is not the caller's to change, so no rerun is promised then. */
export function stoppedText(error: unknown, { state, resumeHint, hasLostResponse }: Progress): string {
  // etcd applies the write that fills its database, and reports an error.
  const isInDoubt = hasLostResponse || error instanceof UnknownOutcomeError || error instanceof NoSpaceError;
  const stopped = `Stopped: ${state}${isInDoubt ? ", and perhaps more whose responses were lost" : ""}.`;
  if (isRefusal(error)) return `${stopped} The cluster refuses the rest.`;

  const isLasting = error instanceof StoreError && failureOf(error) === null;
  return `${stopped} ${isLasting ? "Remove the cause. " : ""}${resumeHint}`;
}

/** True if a permission or a limit has refused the request. */
export function isRefusal(error: unknown): boolean {
  return error instanceof AccessError || error instanceof LimitError;
}

/** Its transactions reject with StoreError. */
export function storeOf(cluster: Cluster): Store {
  return { txn: senderTo(cluster), failureOf };
}

function failureOf(error: unknown): Failure | null {
  if (error instanceof UnknownOutcomeError) return "lost";
  if (isTxnTooLarge(error)) return "too-large";
  if (errorKindOf(error) === "LeaseNotFound") return "lease-ended";

  return error instanceof StoreError && error.retryable ? "unavailable" : null;
}

/**
 * Sends transactions in order. The socket is written at the end of a turn, so a large one ends the turn: the member then
 * applies it while the next is encoded (bench/export-import.ts).
 */
function senderTo(cluster: Cluster): Store["txn"] {
  const nextTurn = (): Promise<void> => new Promise((resolve) => cluster.platform.timers.nextTurn(resolve));
  let sent = Promise.resolve();
  let pendingBytes = 0;
  const call: Store["txn"] = async (request) => {
    const sizeBytes = putBytesOf(request);
    pendingBytes += sizeBytes;
    try {
      const timeoutMs = cluster.timeoutMs + Math.round(pendingBytes / SLOW_LINK_BYTES_PER_MS);
      return await cluster.call(methods.txn, request, { timeoutMs });
    } finally {
      pendingBytes -= sizeBytes;
    }
  };

  return (request) => {
    const response = sent.then(() => call(request));
    if (request.success.length >= LARGE_OPERATIONS) sent = sent.then(nextTurn);
    return response;
  };
}

function putBytesOf({ success }: TxnRequest): number {
  return success.reduce(
    (sum, { requestPut }) => sum + (requestPut?.key.length ?? 0) + (requestPut?.value.length ?? 0),
    0,
  );
}
