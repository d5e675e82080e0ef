/**
 * How simulated clients call members. A call reaches its member once the process is not suspended. It ends with the answer, when the
 * client gives up, or with the member's process; in the last two cases the client does not know whether it took effect.
 */
import type { Init, MessageType } from "@quorate/api/messages";
import { FakeCall } from "@quorate/member/testing";
import type { ClusterView } from "../cluster/hooks.ts";
import type { SimNode } from "../cluster/node.ts";
import type { SimProcess } from "../cluster/process.ts";

/** An answer's bytes (with all messages, if it is a stream), or an error. If both are null, the client gave up or the member's process ended. */
export type CallResult =
  | { readonly bytes: Buffer; readonly messages: readonly Buffer[]; readonly error: null }
  | { readonly bytes: null; readonly error: { readonly code: number; readonly message: string } | null };

export type Metadata = Readonly<Record<string, string>>;

/** A member has to end these calls by itself. So half of the clients that give one up do not tell it, and resource-leaks.ts waits for the end. */
export const SELF_TERMINATING: RegExp =
  /\.(Auth|KV|Maintenance)\/|\/(Lease(?!KeepAlive)|Unlock|Proclaim|Resign|Leader$)/;

const NO_RESPONSE: CallResult = { bytes: null, error: null };

export class Calls {
  /** The token that calls carry to each member unless they name another. auth-workload.ts keeps it fresh while authentication is on. */
  readonly rootTokens: Map<SimNode, string> = new Map();
  readonly #cluster: ClusterView;
  /** For each process, the functions that end its calls, with the calls' paths. */
  readonly #waiting: Map<SimProcess, Map<(result: CallResult) => void, string>> = new Map();
  #abandonedCount = 0;
  readonly #created = new WeakMap<SimProcess, FakeCall[]>();

  constructor(cluster: ClusterView) {
    this.#cluster = cluster;
    cluster.listen(this);
  }

  /** Makes a call to this member without sending it. Every call of every client, streams included, is made here. */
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

  /** The calls to this member, streams included, that neither side has ended. */
  openAt(node: SimNode): FakeCall[] {
    return this.#created.get(node.process)?.filter((call) => call.isOpen) ?? [];
  }

  /** Calls a member. `done` is called once, never synchronously. */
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

  /** The paths of the calls that wait at this member. */
  methodsAt(node: SimNode): string[] {
    return [...(this.#waiting.get(node.process)?.values() ?? [])];
  }

  ended(_node: SimNode, process: SimProcess): void {
    for (const end of [...(this.#waiting.get(process)?.keys() ?? [])]) end(NO_RESPONSE);
    this.#waiting.delete(process);
  }
}
