/**
 * The RPC layer of the simulated clients. A call reaches its member once the member's process is not suspended. It
 * completes with the response, with a client timeout, or when the process exits. In the last two cases the client does
 * not know whether the call took effect.
 */
import type { Init, MessageType } from "@quorate/api/messages";
import { FakeCall } from "@quorate/member/testing";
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

export type Metadata = Readonly<Record<string, string>>;

/**
 * Matches the RPCs that a member must finish by itself, even if the client never cancels them. To test this, half of
 * the clients that time out leave their call open. oracles/resource-leaks.ts then waits for the call to finish.
 */
export const SELF_TERMINATING: RegExp =
  /\.(Auth|KV|Maintenance)\/|\/(Lease(?!KeepAlive)|Unlock|Proclaim|Resign|Leader$)/;

const NO_RESPONSE: CallResult = { bytes: null, error: null };

export class Calls {
  /** The default auth token for calls to each member. auth-workload.ts refreshes it while authentication is enabled. */
  readonly rootTokens: Map<SimNode, string> = new Map();
  readonly #cluster: ClusterView;
  /** The calls in flight for each process: maps the function that completes a call to the call's RPC path. */
  readonly #waiting: Map<SimProcess, Map<(result: CallResult) => void, string>> = new Map();
  #abandonedCount = 0;
  readonly #created = new WeakMap<SimProcess, FakeCall[]>();

  constructor(cluster: ClusterView) {
    this.#cluster = cluster;
    cluster.listen(this);
  }

  /** Creates a call to this member without sending it. All client calls, including streams, are created here. */
  newCall(
    at: SimNode,
    path: string,
    token: string | null = this.rootTokens.get(at) ?? null,
    metadata: Metadata = {},
  ): FakeCall {
    const call = new FakeCall(path, token === null ? metadata : { ...metadata, token });
    Object.assign(call.connection, { socket: { remoteAddress: `10.0.0.${path.length % 10}` } });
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
    const { time } = this.#cluster.sim;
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
      if (at.state === "up") at.machine.send(path, type, request, call);
      else {
        call.cancel();
        end(NO_RESPONSE);
      }
    });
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
