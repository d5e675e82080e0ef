import assert from "node:assert/strict";
import { test } from "node:test";
import { ManualPlatform } from "@quorate/platform/simulated";
import { turns } from "@quorate/platform/testing";
import { CountLimiter, RateLimiter, type RequestLimiter } from "./load-generator.ts";

/** Starts a client whose requests complete immediately. Returns a function that counts its requests. */
function client(limiter: RequestLimiter): () => number {
  let sent = 0;
  void (async () => {
    while (await limiter.next()) sent++;
  })();
  return () => sent;
}

test("the request rate is limited, regardless of the number of clients", async () => {
  const platform = new ManualPlatform();
  const limiter = new RateLimiter(100, 10, { clock: platform, timers: platform });
  const clients = [client(limiter), client(limiter)];
  for (let ms = 0; ms < 1000; ms++) {
    platform.pass(1);
    await turns(1);
  }
  const total = (): number => clients.reduce((sum, sent) => sum + sent(), 0);
  assert.ok(Math.abs(total() - 100) <= 1, String(total()));
  limiter.end();
  const atEnd = total();
  platform.pass(1000);
  await turns(1);
  assert.equal(total(), atEnd);
  assert.equal(await limiter.next(), false);
});

test("the backlog of requests that accumulates while all clients are busy is capped", async () => {
  const platform = new ManualPlatform();
  const limiter = new RateLimiter(100, 10, { clock: platform, timers: platform });
  platform.pass(60_000);
  const clients = Array.from({ length: 50 }, () => client(limiter));
  platform.pass(1);
  await turns(1);
  assert.equal(
    clients.reduce((sum, sent) => sum + sent(), 0),
    10,
  );
  limiter.end();
});

test("a fixed number of requests is shared among all clients", async () => {
  const limiter = new CountLimiter(5);
  const clients = [client(limiter), client(limiter)];
  await turns(1);
  assert.equal(clients[0]!() + clients[1]!(), 5);
});
