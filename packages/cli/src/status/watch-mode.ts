/**
 * Implements `quorate cluster status --watch`, which polls the status. On a terminal, the screen is redrawn with the
 * latest result. For a pipe or file, the status is appended whenever it changes.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { standardOutput, writeOut } from "../command/output.ts";
import { stopSignal } from "../command/signals.ts";

export interface RenderedStatus {
  /** The output, as complete lines. */
  readonly text: string;
  /**
   * A summary of the status, for detecting changes. It changes with the leader, the observers and the diagnosed
   * problems. It does not change with numbers such as Raft indexes.
   */
  readonly fingerprint: string;
}

const REFRESH_INTERVAL_MS = 2000;
const HOME = "\x1b[H";
const CLEAR_SCREEN = "\x1b[2J";
const CLEAR_BELOW = "\x1b[J";

/**
 * Polls until SIGINT, SIGTERM or a closed standard output, and resolves with the last result. With `isForPrograms`, the
 * output is appended unchanged, even on a terminal.
 */
export async function watchStatus<MemberResult extends RenderedStatus>(
  render: () => Promise<MemberResult>,
  isForPrograms: boolean,
): Promise<MemberResult> {
  const isScreen = process.stdout.isTTY && !isForPrograms && process.env.TERM !== "dumb";
  using stop = stopSignal();
  if (isScreen) writeOut(CLEAR_SCREEN);
  for (let fingerprint: string | null = null; ;) {
    const shown = await render();
    const now = new Date();
    if (isScreen) writeOut(`${HOME}${CLEAR_BELOW}${now.toTimeString().slice(0, 8)}; Ctrl-C quits.\n${shown.text}`);
    else if (shown.fingerprint !== fingerprint)
      writeOut(isForPrograms ? shown.text : `${now.toISOString()}\n${shown.text}\n`);
    fingerprint = shown.fingerprint;
    if (standardOutput.error !== null) return shown;

    await sleep(REFRESH_INTERVAL_MS, null, { signal: stop }).catch(() => {});
    if (stop.aborted) return shown;
  }
}
