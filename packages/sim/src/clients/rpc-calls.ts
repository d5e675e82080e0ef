/**
 * The RPC layer of the simulated clients. A call reaches its member once the member's process is not suspended. It
 * completes with the response, with a client timeout, or when the process exits. In the last two cases the client does
 * not know whether the call took effect.
 */

import { METHODS } from "@quorate/api";
import type * as api from "@quorate/api/messages";
import { type Init, MESSAGE_TYPES, type MessageType } from "@quorate/api/messages";
import { FakeCall } from "@quorate/member/testing";
import { ClusterActor } from "../actor.ts";
import type { ClusterView } from "../cluster/hooks.ts";
import type { SimNode } from "../cluster/node.ts";
import type { SimProcess } from "../cluster/process.ts";

/**
 * The response bytes (with all messages, for a stream) or an error. If both are null, the client timed out or the
 * member's process exited.
 */
export type CallResult =
  | { readonly bytes: Buffer; readonly messages: readonly Buffer[]; readonly error: null }
  | { readonly bytes: null; readonly error: { readonly code: number; readonly message: string } | null };

/** The messages of a unary method, which is named as in its service: "Put", "UserAdd". Never for an unknown name. */
export type RequestOf<Method extends string> = Init<MessageOf<`${StemOf<Method>}Request`>>;
export type ResponseOf<Method extends string> = MessageOf<`${StemOf<Method>}Response`>;
type StemOf<Method extends string> = Method extends `${"User" | "Role"}${string}`
  ? `Auth${Method}`
  : Method extends "Compact"
    ? "Compaction"
    : Method;
type MessageOf<Name> = Name extends keyof typeof api
  ? (typeof api)[Name] extends MessageType<infer Message>
    ? Message
    : never
  : never;

/** A {@link CallResult} with the decoded response. */
export interface Reply<Method extends string> {
  readonly response: ResponseOf<Method> | null;
  readonly error: CallResult["error"];
}

export type Asker = <Method extends string>(
  at: SimNode,
  what: string,
  method: Method,
  request: RequestOf<Method>,
  done?: (reply: Reply<Method>, sentMs: number) => void,
  timeoutMs?: number,
) => void;

export type Metadata = Readonly<Record<string, string>>;

/**
 * Matches the RPCs that a member must finish by itself, even if the client never cancels them. To test this, half of
 * the clients that time out leave their call open. oracles/resource-leaks.ts then waits for the call to finish.
 */
export const SELF_TERMINATING: RegExp =
  /\.(Auth|KV|Maintenance)\/|\/(Lease(?!KeepAlive)|Unlock|Proclaim|Resign|Leader$)/;

const ROWS = new Map(METHODS.map((row) => [row.path.split("/")[2], row]));
const NO_RESPONSE: CallResult = { bytes: null, error: null };

export class Calls extends ClusterActor<ClusterView> {
  /** The default auth token for calls to each member. auth-workload.ts refreshes it while authentication is enabled. */
  readonly rootTokens: Map<SimNode, string> = new Map();
  /** The calls in flight for each process: maps the function that completes a call to the call's RPC path. */
  readonly #waiting: Map<SimProcess, Map<(result: CallResult) => void, string>> = new Map();
  /** The connection that all calls to a member share. Without an entry, each call has its own, and tells no deadline. */
  readonly sharedConnections: Map<SimNode, FakeCall["connection"]> = new Map();
  #abandonedCount = 0;
  readonly #created = new WeakMap<SimProcess, FakeCall[]>();

  /** Creates a call to this member without sending it. All client calls, including streams, are created here. */
  newCall(
    at: SimNode,
    path: string,
    token: string | null = this.rootTokens.get(at) ?? null,
    metadata: Metadata = {},
  ): FakeCall {
    const call = new FakeCall(path, token === null ? metadata : { ...metadata, token });
    Object.assign(call.connection, { socket: { remoteAddress: `10.0.0.${path.length % 10}` } });
    Object.assign(call, { connection: this.sharedConnections.get(at) ?? call.connection });
    this.#created.set(at.process, [...this.openAt(at), call]);
    return call;
  }

  /** Returns the calls to this member, including streams, that neither side has closed. */
  openAt(node: SimNode): FakeCall[] {
    return this.#created.get(node.process)?.filter((call) => call.isOpen) ?? [];
  }

  /** Sends a request to a member. `done` is called once, never synchronously. */
  call<Request extends object>(
    at: SimNode,
    path: string,
    type: MessageType<Request>,
    request: Init<Request>,
    timeoutMs: number,
    done: (result: CallResult) => void,
    token?: string | null,
    metadata?: Metadata,
  ): void {
    const { time } = this.sim;
    const { process } = at;
    if (process.isEnded) {
      time.after(0, () => done(NO_RESPONSE));
      return;
    }
    const call = this.newCall(at, path, token, metadata);
    const calls = this.#waiting.get(process) ?? new Map();
    this.#waiting.set(process, calls);
    const end = (result: CallResult): void => {
      if (!calls.delete(end)) return;
      timeout.isCancelled = true;
      time.after(0, () => done(result));
    };
    calls.set(end, path);
    const timeout = time.after(timeoutMs, () => {
      end(NO_RESPONSE);
      if (!SELF_TERMINATING.test(path) || ++this.#abandonedCount % 2 === 0)
        process.deliver(() => call.cancel("deadline"));
    });
    call.onEnd = () => {
      const { code, message } = call.status!;
      const { messages } = call;
      end(code === 0 ? { bytes: messages[0]!, messages, error: null } : { bytes: null, error: { code, message } });
    };
    process.deliver(() => {
      if (at.state === "up" && this.sharedConnections.has(at))
        call.deadlineMs = at.member.options.clock.monotonicMs() + timeoutMs;
      if (at.state === "up") at.machine.send(path, type, request, call);
      else {
        call.cancel();
        end(NO_RESPONSE);
      }
    });
  }

  /** Like {@link call}, for a unary method of etcd's API. */
  send<Method extends string>(
    at: SimNode,
    method: Method,
    request: RequestOf<Method>,
    timeoutMs: number,
    done?: (reply: Reply<Method>) => void,
    token?: string | null,
  ): void {
    const { path, type, decode } = rpcOf(method);
    const finish = ({ bytes, error }: CallResult): void => done?.({ response: bytes && decode(bytes), error });
    this.call(at, path, type, request, timeoutMs, finish, token);
  }

  /**
   * Returns a function that sends requests in the name of `who`, and writes them and their outcomes to the trace. `what`
   * completes "asks m1 to". `done` also receives the time at which the request was sent.
   */
  askerOf(who: string, defaultTimeoutMs: number): Asker {
    const { trace, time } = this.sim;
    return (at, what, method, request, done, timeoutMs = defaultTimeoutMs) => {
      const sentMs = time.nowMs;
      trace.line(who, () => `asks ${at.name} to ${what}`);
      this.send(at, method, request, timeoutMs, (reply) => {
        trace.line(who, () => `response from ${at.name}, asked to ${what}: ${errorOf(reply) ?? "done"}`);
        done?.(reply, sentMs);
      });
    };
  }

  /** Returns the RPC paths of the calls in flight at this member. */
  methodsAt(node: SimNode): string[] {
    return [...(this.#waiting.get(node.process)?.values() ?? [])];
  }

  ended(_node: SimNode, process: SimProcess): void {
    for (const end of [...(this.#waiting.get(process)?.keys() ?? [])]) end(NO_RESPONSE);
    this.#waiting.delete(process);
  }
}

/** Looks up a method in the table of etcd's API. `type` is that of its request. */
export function rpcOf<Method extends string>(
  method: Method,
): { path: string; type: MessageType<object>; decode(bytes: Buffer): ResponseOf<Method> } {
  const { path, request, response } = ROWS.get(method)!;
  const decode = (bytes: Buffer) => MESSAGE_TYPES.get(response)!.decode(bytes) as ResponseOf<Method>;
  return { path, type: MESSAGE_TYPES.get(request)!, decode };
}

/** Returns the call's error message, or null if the call succeeded. */
export function errorOf({ response, error }: { response: unknown; error: CallResult["error"] }): string | null {
  return response === null ? (error?.message ?? "no response") : null;
}
