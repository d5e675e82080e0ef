/** `quorate exec`: runs a command while holding a distributed lock. */

import { hostname } from "node:os";
import { type Store, StoreError, TimeoutError } from "@quorate/client";
import { methods } from "@quorate/client/cluster";
import { storeOn } from "@quorate/client/on-cluster";
import { type Lock, type LockOptions, lock, oncePer } from "@quorate/client/recipes";
import { parseDurationMs } from "@quorate/platform";
import { CommandError, EXIT, UsageError } from "../command/errors.ts";
import { flag } from "../command/flags.ts";
import { releaseHold, WaitNotifier } from "../session/lock-helpers.ts";
import type { Session } from "../session/session.ts";
import type { CtlCommand } from "../session/session-command.ts";
import { ChildProgram, codeOfSignal } from "./exec-child.ts";

const DESCRIPTION = `Runs a command while it holds a lock, and exits with the command's exit code.

Other processes that want the lock wait, and then run their commands one at a time. With --once-per, the command runs once
per period across all machines, and the other machines exit silently with 0 once it has succeeded (exited with 0). If it
fails, or its machine dies, the next waiting machine runs its own command. Give each job its own lock: the key
__NAME/last-run records the last successful run, and deleting that key makes the job due again.

If the lock is lost, the command receives SIGTERM, and SIGKILL after --kill-after. The next holder waits that long,
unless the lock's key was deleted.
Signals are forwarded to the command. It receives these environment variables:
  QUORATE_LOCK_KEY     the key that represents this holder in the store
  QUORATE_LOCK_TOKEN   a fencing token: it increases with each holder, so other systems can reject a stale holder`;

const EXAMPLES = `# All machines start this line at night, and one of them makes the backup
quorate exec --once-per 1d --lock backup -- /usr/local/bin/backup --full

# Each machine restarts its server, one after the other
quorate exec --lock restart -- systemctl restart web

# Skip the job if another machine holds the lock
quorate exec --lock report --wait 1s -- /usr/local/bin/report`;

/**
 * After a holder has lost the lock, the next holder waits for --kill-after plus this margin, so that the previous
 * holder's command has been killed by then.
 */
const MARGIN_MS = 1_000;

/**
 * The exit code is normally that of the command. If a signal killed the command, it is 128 plus the signal's number. If
 * `quorate exec` itself failed, it is the code of that error.
 */
export const exec: CtlCommand = {
  name: "exec",
  runsProgram: true,
  ignoresLocalCluster: true,
  hidesFlags: true,
  operands: "[flags] --lock NAME -- COMMAND [ARGUMENT ...]",
  summary: "Runs a command while it holds a lock",
  description: DESCRIPTION,
  examples: EXAMPLES,
  flags: [
    { ...flag("lock", "string", "name of the lock, the same as for lock"), isRequired: true },
    flag("once-per", "string", "run the command once in this time for all machines, such as 1d or 1h"),
    flag("ttl", "duration", "how long the lock survives a lost connection", "10s"),
    flag("wait", "duration", "give up if the lock is not free in this time (default: wait as long as it takes)"),
    flag("kill-after", "duration", "how long the command may keep running after SIGTERM", "5s"),
    flag(
      "verbose",
      "bool",
      "with --once-per, also report if another machine has run the command or is running it",
      "false",
    ),
  ],
  async run(session, command, dashAt) {
    // Require `--` before the command, because the command's flags would otherwise be parsed as flags of `quorate
    // exec`. This check also catches two mistakes with empty shell variables. In `--lock $NAME -- COMMAND`, an empty
    // $NAME makes `--` the lock name. In `-- "$COMMAND"`, an empty $COMMAND leaves nothing to run.
    if ((command[0] ?? "") === "" || dashAt !== 0) {
      throw new UsageError("exec needs a command after two dashes: quorate exec --lock NAME -- COMMAND");
    }
    const { values, io } = session;
    const killAfterMs = durationOf(session, "kill-after");
    const store = storeOn(await session.connect(Number.POSITIVE_INFINITY));
    const program = new ChildProgram(command, killAfterMs);
    const report = (text: string): void => io.err(`quorate exec: ${text}`);
    const period = values.isSet("once-per") ? values.text("once-per") : null;
    // Stay quiet by default: cron mails any output, and would send mail from every machine that did not get the lock.
    const isVerbose = io.isInteractive || values.isTrue("verbose");
    const waitNotifier = new WaitNotifier(report, period !== null && !isVerbose);
    const options: LockOptions = {
      value: `${hostname()}, process ${process.pid}, since ${new Date().toISOString()}`,
      ttl: Math.max(durationOf(session, "ttl"), 1_000),
      // Even with a shorter --wait, allow one round trip to find out whether the lock is free.
      timeout: values.isSet("wait") ? Math.max(durationOf(session, "wait"), RESPONSE_TIMEOUT_MS) : undefined,
      lockDelay: killAfterMs + MARGIN_MS,
      signal: program.stopped,
      onWait: waitNotifier.onWait,
      standsAgain: true,
    };
    const job = { store, name: values.text("lock"), program, waitNotifier, report };
    const run = period === null ? runLocked(job, options) : runOncePer(job, period, options, isVerbose);
    await run.catch((error: unknown) => notHeld(error, program.stopped, session)).finally(() => waitNotifier.end());
  },
};

interface Job {
  readonly store: Store;
  /** The lock's name. */
  readonly name: string;
  readonly program: ChildProgram;
  readonly waitNotifier: WaitNotifier;
  report(text: string): void;
}

async function runLocked(job: Job, options: LockOptions): Promise<void> {
  const held = await lock(job.store, job.name, options);
  await runWith(held, job).finally(() => releaseHold(held));
}

async function runOncePer(job: Job, period: string, options: LockOptions, isVerbose: boolean): Promise<void> {
  const outcome = await oncePer(job.store, job.name, period, (held) => runWith(held, job), options).catch((error) => {
    throw error instanceof RangeError
      ? new UsageError(
          `--once-per takes a second or more, such as 5m, 1h, 1d, or 30d for a month, and not ${JSON.stringify(period)}`,
        )
      : error;
  });
  if (outcome.wasDue || !isVerbose) return;
  const { key, ended, by } = outcome.last;
  job.report(`nothing to do: ${key} says that it was done at ${ended} by ${JSON.stringify(by)}\n`);
}

/**
 * Runs the command under the held lock. Resolves if it succeeds; otherwise rejects with a CommandError that carries its
 * exit code.
 */
async function runWith(held: Lock, { program, waitNotifier, report }: Job): Promise<void> {
  waitNotifier.end();
  const lost = (): void => {
    report(`the lock is lost, so the command has to stop: ${(held.signal.reason as Error).message}\n`);
    program.terminate();
  };
  held.signal.addEventListener("abort", lost);
  try {
    const code = await program.run({ QUORATE_LOCK_KEY: held.key, QUORATE_LOCK_TOKEN: String(held.token) });
    if (code !== EXIT.ok) throw new CommandError("", { code });
    // The lock was lost, so another process may have held it during the last part of the work. The command counts as
    // failed.
    if (held.signal.aborted) throw new CommandError("");
  } finally {
    held.signal.removeEventListener("abort", lost);
  }
}

/** The time allowed for one round trip to a member. */
const RESPONSE_TIMEOUT_MS = 1_000;

async function notHeld(error: unknown, stopped: AbortSignal, session: Session): Promise<never> {
  if (stopped.aborted)
    throw new CommandError("stopped while waiting for the lock", { code: codeOfSignal(stopped.reason) });
  if (error instanceof TimeoutError) {
    // The timeout may mean that no member was reachable, rather than that another process held the lock. Send a probe
    // request to tell the two cases apart.
    await session
      .call(methods.range, { key: Buffer.from(`${session.values.text("lock")}/`) }, { timeoutMs: RESPONSE_TIMEOUT_MS })
      .catch((problem: unknown) => {
        if (!(problem instanceof StoreError) || problem.code === "PERMISSION_DENIED") return;
        throw new CommandError(problem.message, { code: EXIT.badConnection, cause: problem });
      });
    throw new CommandError(`the lock was not free in time: ${error.message}`, { cause: error });
  }
  throw error;
}

function durationOf(session: Session, name: string): number {
  const ms = parseDurationMs(session.values.text(name));
  if (ms === null || ms < 0) throw new UsageError(`--${name} is not a duration: ${session.values.text(name)}`);
  return ms;
}
