/**
 * Pays a month's salaries exactly once. Start it on several machines: the elected leader pays, and if it fails, the
 * next leader continues.
 *
 * node payroll.ts [JOB] [BANK]
 */
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "@quorate/client";
import { type Leadership, whileLeader } from "@quorate/client/recipes";
import type { Payment } from "./ledger.ts";

const SALARIES = { Ada: 5200, Barbara: 4900, Edsger: 5100, Grace: 5600, Ken: 4800, Leslie: 5300 };

const [job = "salaries-2026-12", bank = "http://localhost:2389"] = process.argv.slice(2);

async function paySalaries(token: number): Promise<void> {
  // Fence off earlier leaders before reading what was paid, since they could otherwise still pay.
  const paid = new Set((await ask("PUT", { token })).map(({ payee }) => payee));
  const unpaid = Object.entries(SALARIES).filter(([payee]) => !paid.has(payee));
  console.log(`leads with token ${token}: ${unpaid.length} salaries are to be paid`);
  for (const [payee, amount] of unpaid) {
    await sleep(500); // Simulates slow work.
    // This process cannot know whether it still leads. Only the bank can decide, by the token, when the payment
    // arrives.
    await ask("POST", { token, payee, amount });
  }
}

/** Resolves with the job's payments. */
async function ask(method: "PUT" | "POST", order: object): Promise<Payment[]> {
  const signal = AbortSignal.timeout(10_000);
  const response = await fetch(`${bank}/${job}`, { method, body: JSON.stringify(order), signal });
  if (!response.ok) throw new Error((await response.text()).trim());
  return (await response.json()) as Payment[];
}

async function task(leadership: Leadership): Promise<void> {
  try {
    await paySalaries(leadership.token);
  } catch (error) {
    // The payment was rejected, or its outcome is unknown. A retry could pay twice, so resign. After reelection, the
    // new token fences off the earlier request, and the bank reports what is left to pay.
    console.log(`resigns: ${(error as Error).message}`);
    await leadership.resign();
    await sleep(1_000);
  }
}

await using store = connect(process.env.ETCDCTL_ENDPOINTS ?? "http://localhost:2379");
await whileLeader(store, job, task, { ttl: "5s" });
