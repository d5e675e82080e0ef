/**
 * A bank: the ledger as an HTTP service. It checks fencing tokens, and knows nothing of elections.
 *
 *   GET  /JOB                           the payments of a job
 *   PUT  /JOB  {token}                  the same for a new leader, which fences off earlier ones
 *   POST /JOB  {token, payee, amount}   makes a payment
 *
 * node bank.ts [PORT] [FILE]
 */
import { createServer, type IncomingMessage } from "node:http";
import { json } from "node:stream/consumers";
import { Ledger, TokenTooOldError } from "./ledger.ts";

const [port = "2389", file = "bank.sqlite"] = process.argv.slice(2);
const ledger = new Ledger(file);

async function obey(request: IncomingMessage, job: string): Promise<void> {
  const { token, payee, amount } = Object(await json(request));
  if (!Number.isSafeInteger(token)) throw new TypeError("a leader has a token");
  if (request.method === "PUT") return ledger.lead(job, token);
  if (typeof payee !== "string" || !Number.isSafeInteger(amount)) throw new TypeError("who gets how much?");
  try {
    ledger.pay(job, token, { payee, amount });
    console.log(`pays ${amount} to ${payee}`);
  } catch (error) {
    console.log(`REFUSES to pay ${amount} to ${payee}: ${(error as Error).message}`);
    throw error;
  }
}

function statusOf(error: unknown): number {
  if (error instanceof TokenTooOldError) return 409;
  return error instanceof TypeError || error instanceof SyntaxError ? 400 : 500;
}

const server = createServer(async (request, response) => {
  const job = request.url!.slice(1);
  // No keep-alive: a client that was paused would reuse a connection that has been closed meanwhile.
  response.setHeader("connection", "close");
  try {
    if (request.method === "PUT" || request.method === "POST") await obey(request, job);
    response.end(`${JSON.stringify(ledger.payments(job))}\n`);
  } catch (error) {
    response.writeHead(statusOf(error)).end(`${(error as Error).message}\n`);
  }
});
server.listen(Number(port), "127.0.0.1", () => console.log(`is open at http://localhost:${port}`));
