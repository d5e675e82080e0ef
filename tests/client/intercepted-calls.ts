/** Lets a test refuse or delay the calls of a client of a real store, and decide when its timeouts expire. */
import type { Store } from "@quorate/client";
import { until } from "@quorate/platform/testing";

/** Runs `hook` before each call of `store`, until the result is disposed. */
export function beforeCalls({ core: { cluster } }: Store, hook: (request: object) => unknown): Disposable {
  const { call } = cluster;
  cluster.call = async (...args: Parameters<typeof call>): Promise<never> => {
    await hook(args[1] as object);
    return (await call.apply(cluster, args)) as never;
  };
  return {
    [Symbol.dispose]() {
      cluster.call = call;
    },
  };
}

export function isConditional(request: object): request is { compare: { key: Uint8Array }[] } {
  return "compare" in request && Array.isArray(request.compare) && request.compare.length > 0;
}

/** Applies the calls of `store`, but delays their responses until the returned function is called. */
export function withholdResponses({ core: { cluster } }: Store): () => void {
  const { call } = cluster;
  let release = (): void => {};
  const released = new Promise<void>((resolve) => {
    release = resolve;
  });
  cluster.call = async (...args: Parameters<typeof call>): Promise<never> => {
    const response = await call.apply(cluster, args);
    await released;
    args[2]?.signal?.throwIfAborted();
    return response as never;
  };
  return () => {
    cluster.call = call;
    release();
  };
}

/** Stops the timers of `store` that have one of these delays. `expire` waits for such a timer, and fires it. */
export function holdTimers(
  { core: { cluster } }: Store,
  delaysMs: readonly number[],
): { expire(delayMs: number): Promise<void> } {
  const { timers } = cluster.platform;
  const { after } = timers;
  const held = new Set<{ readonly delayMs: number; readonly fire: () => void }>();
  timers.after = (delayMs, fire) => {
    if (!delaysMs.includes(delayMs)) return after.call(timers, delayMs, fire);

    const timer = { delayMs, fire };
    held.add(timer);
    return { cancel: () => void held.delete(timer) };
  };

  return {
    async expire(delayMs) {
      const find = () => [...held].findLast((timer) => timer.delayMs === delayMs);
      await until(`a timer of ${delayMs} ms is set`, () => find() !== undefined);
      const timer = find()!;
      held.delete(timer);
      timer.fire();
    },
  };
}
