/** `quorate ctl lock` and `elect`, which hold a lock or leadership until the process receives a signal. */

import { methods } from "@quorate/client/cluster";
import { storeOn } from "@quorate/client/on-cluster";
import { type Election, election, lock as takeLock } from "@quorate/client/recipes";
import { CommandError, UsageError } from "../../command/errors.ts";
import { flag } from "../../command/flags.ts";
import { stopSignal } from "../../command/signals.ts";
import {
  canceled,
  firstOf,
  releaseHold,
  SESSION_TTL_SECONDS,
  ttlOf,
  WaitNotifier,
} from "../../session/lock-helpers.ts";
import type { Session } from "../../session/session.ts";
import type { CtlCommand } from "../../session/session-command.ts";
import { runToCompletion } from "./child-process.ts";
import { getResult } from "./key-value.ts";

export const lock: CtlCommand = {
  name: "lock",
  operands: "<lockname> [exec-command arg1 arg2 ...]",
  summary: "Acquires a named lock",
  flags: [flag("ttl", "int", "timeout for session", "10")],
  async run(session, [name, ...command]) {
    if (name === undefined) {
      throw new UsageError("lock takes a lock name argument and an optional command to execute");
    }
    const store = storeOn(await session.connect(Number.POSITIVE_INFINITY));
    const stop = stopSignal({ ignoresRepeats: true });
    const ttl = ttlOf(session.values.integer("ttl"));
    const waitNotifier = new WaitNotifier(session.io.err);
    const held = await takeLock(store, name, { ttl, signal: stop, onWait: waitNotifier.onWait })
      .catch(canceled(stop))
      .finally(() => waitNotifier.end());
    // Read the lock key to get a revision for this lock holder. However long this process has waited for the lock, that
    // revision is greater than the revision of any earlier holder.
    const response = await session.call(methods.range, { key: Buffer.from(held.key) });
    if (command.length > 0) {
      const variables = { ETCD_LOCK_KEY: held.key, ETCD_LOCK_REV: String(response.header!.revision) };
      // The user's command keeps running if the lock is lost. `quorate exec`, in contrast, terminates the command.
      return runToCompletion(command, { ...variables, ...process.env }).finally(() => releaseHold(held));
    }
    if (response.kvs.length === 0) throw new CommandError("lock lost on init");
    session.print(getResult(response));
    if ((await firstOf(stop, held.signal)) !== stop) throw new CommandError("session expired");
    await releaseHold(held);
  },
};

export const elect: CtlCommand = {
  name: "elect",
  operands: "<election-name> [proposal]",
  summary: "Observes and participates in leader election",
  flags: [flag("listen", "bool", "observation mode", "false", "l")],
  async run(session, operands) {
    const [name, proposal] = operands;
    if (name === undefined || operands.length > 2) {
      throw new UsageError("elect takes one election name argument and an optional proposal argument");
    }
    const isListening = session.values.isTrue("listen");
    if (proposal === undefined && !isListening) throw new UsageError("no proposal argument but -l not set");
    if (proposal !== undefined && isListening) throw new UsageError("proposal given but -l is set");
    const joined = election(storeOn(await session.connect(Number.POSITIVE_INFINITY)), name);
    await (proposal === undefined ? observe(session, joined, name) : campaign(session, joined, proposal));
  },
};

/** Prints each leader and each change of its proposal, until the process receives SIGINT or SIGTERM. */
async function observe(session: Session, joined: Election, name: string): Promise<void> {
  const stop = stopSignal({ ignoresRepeats: true });
  // The observed leaders come without a response header, so fetch one to print with them.
  const range = session.call(methods.range, { key: Buffer.from(name) }, { signal: stop });
  const { header } = await range.catch(canceled(stop));
  try {
    for await (const leader of joined.observeKeys({ signal: stop })) {
      if (leader === undefined) continue;
      const { keyBytes, bytes, createRevision, revision, version, lease } = leader;
      const kv = { key: keyBytes, value: bytes, createRevision, modRevision: revision, version, lease };
      const readAt = { ...header!, revision: leader.readRevision };
      session.print(getResult({ header: readAt, kvs: [kv], more: false, count: 0 }));
    }
  } catch (error) {
    if (!stop.aborted) throw error;
  }
}

/** Campaigns, and stays the leader until the process receives SIGINT or SIGTERM. */
async function campaign(session: Session, joined: Election, proposal: string): Promise<void> {
  const stop = stopSignal({ ignoresRepeats: true });
  const waitNotifier = new WaitNotifier(session.io.err);
  const options = { ttl: 1000 * SESSION_TTL_SECONDS, signal: stop, onWait: waitNotifier.onWait };
  const leadership = await joined
    .campaign(proposal, options)
    .catch(canceled(stop))
    .finally(() => waitNotifier.end());
  session.print(getResult(await session.call(methods.range, { key: Buffer.from(leadership.key) })));
  if ((await firstOf(stop, leadership.signal)) !== stop) throw new CommandError("elect: session expired");
  await releaseHold(leadership);
}
