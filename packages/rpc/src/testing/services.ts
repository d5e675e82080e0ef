/**
 * Shared helpers for this package's tests and benchmarks: small methods, hooks that count calls, and the real clock and
 * timers.
 */

import { StatusCode } from "../grpc/status.ts";
import type { CallOwner, Method, ObservedCall, RpcHooks, ServerCall, StreamHandler } from "../server/method.ts";

/** /t.Test/Echo: returns the request message. */
export const echo: Method = {
  kind: "unary",
  handle(call, buffer, start, end) {
    call.respond(buffer, start, end);
  },
};

/** /t.Test/Hold: keeps calls open for the test to complete, and records their events. */
export class Holding implements CallOwner {
  readonly calls: ServerCall[] = [];
  readonly reasons: string[] = [];
  drains = 0;
  readonly method: Method = {
    kind: "unary",
    handle: (call) => {
      call.owner = this;
      this.calls.push(call);
    },
  };
  cancelled(_call: ServerCall, reason: string): void {
    this.reasons.push(reason);
  }
  drained(): void {
    this.drains++;
  }
}

/** /t.Test/Chat: echoes every message, and completes when the client half-closes. */
export const chat: Method = {
  kind: "stream",
  open(): StreamHandler {
    return {
      message: (call, buffer, start, end) => {
        call.send(buffer, start, end);
      },
      halfClosed: (call) => call.end(),
    };
  },
};

/** /t.Test/Count: for a four-byte number n, streams the n messages 0..n-1. */
export const count: Method = {
  kind: "serverStream",
  handle(call, buffer, start, end) {
    const total = end - start === 4 ? Buffer.from(buffer).readUInt32BE(start) : Number.POSITIVE_INFINITY;
    if (total > 100_000) {
      call.fail(StatusCode.InvalidArgument, "not a number up to 100000");
      return;
    }
    for (let i = 0; i < total; i++) {
      const bytes = Buffer.alloc(4);
      bytes.writeUInt32BE(i);
      call.send(bytes, 0, 4);
    }
    call.end();
  },
};

/** /t.Test/Sum: a client-streaming method that responds with the number of bytes received. */
export const sum: Method = {
  kind: "stream",
  open(): StreamHandler {
    let total = 0;
    return {
      message: (_call, _buffer, start, end) => {
        total += end - start;
      },
      halfClosed: (call) => {
        const bytes = Buffer.alloc(4);
        bytes.writeUInt32BE(total);
        call.respond(bytes, 0, 4);
      },
    };
  },
};

/** /t.Test/Fail: fails with the status in the request message, given as "code text". */
export const failing: Method = {
  kind: "unary",
  handle(call, buffer, start, end) {
    const [code, ...words] = Buffer.from(buffer.subarray(start, end)).toString().split(" ");
    call.fail(Number(code), words.join(" "));
  },
};

/** Counts calls, and notes why connections closed. */
export class CountingObserver implements RpcHooks {
  started = 0;
  readonly ended: string[] = [];
  readonly closed: string[] = [];
  received = 0;
  sent = 0;
  callStarted(): void {
    this.started++;
  }
  callEnded({ path }: ObservedCall, code: number): void {
    this.ended.push(`${path} ${code}`);
  }
  messageReceived(): void {
    this.received++;
  }
  messageSent(): void {
    this.sent++;
  }
  connectionClosed(reason: string): void {
    this.closed.push(reason);
  }
}

/** Returns the method table with all the test methods of this file. */
export function testMethods(holding: Holding = new Holding()): Map<string, Method> {
  return new Map<string, Method>([
    ["/t.Test/Echo", echo],
    ["/t.Test/Hold", holding.method],
    ["/t.Test/Chat", chat],
    ["/t.Test/Count", count],
    ["/t.Test/Sum", sum],
    ["/t.Test/Fail", failing],
  ]);
}
