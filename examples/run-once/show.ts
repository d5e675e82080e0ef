/**
 * The fencing demo: the leader is paused in the middle of its job, another worker takes over, and the old leader
 * resumes.
 */
import type { ChildProcess } from "node:child_process";
import { join } from "node:path";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { election } from "@quorate/client/recipes";
import type { Stage } from "../stage.ts";
import type { Payment } from "./ledger.ts";

const BANK = join(import.meta.dirname, "bank.ts");
const PAYROLL = join(import.meta.dirname, "payroll.ts");
const JOB = "salaries-2026-12";

export async function show(stage: Stage): Promise<void> {
  const store = await stage.openStore();
  const url = `http://localhost:${stage.firstPort}`;
  const bank = await stage.startServer("bank", BANK, [String(stage.firstPort), join(stage.directory, "bank.sqlite")]);
  const until = async (holds: () => Promise<boolean>): Promise<void> => {
    while (!(await holds())) {
      if (bank.exitCode !== null) throw new Error("the bank has closed");
      await sleep(50, undefined, { signal: stage.signal });
    }

    // The bank has printed what it has done, but its response may have been read before its output.
    await nextTurn();
  };

  // Hold the leadership until all workers are campaigning, so that they are elected in this order.
  const curtain = await election(store, JOB).campaign("");
  const workers: ChildProcess[] = [];
  for (const name of ["worker 1", "worker 2", "worker 3"]) {
    workers.push(stage.start(name, PAYROLL, [JOB, url]));
    await until(async () => (await store.count(`${JOB}/`)) > workers.length);
  }
  await curtain.resign();

  await until(async () => (await payees(url)).length >= 3);
  workers[0]!.kill("SIGSTOP");
  stage.say("Worker 1 is paused in the middle of its work (SIGSTOP).");
  await until(async () => (await payees(url)).length >= 4);
  stage.say("Worker 1 goes on (SIGCONT), and does not know that it was replaced.");
  workers[0]!.kill("SIGCONT");
  await until(async () => workers.every(({ exitCode, signalCode }) => exitCode !== null || signalCode !== null));

  const paid = await payees(url);
  const twice = paid.filter((payee, index) => paid.indexOf(payee) !== index);
  stage.say(`The bank has made ${paid.length} payments. Paid twice: ${twice.join(", ") || "nobody"}.`);
  stage.say("The bank stays open until you press Ctrl-C.");
  await stage.untilInterrupted();
}

/** The names that the bank has paid, in the order of its payments. */
async function payees(bank: string): Promise<string[]> {
  const response = await fetch(`${bank}/${JOB}`);
  return ((await response.json()) as Payment[]).map(({ payee }) => payee);
}
