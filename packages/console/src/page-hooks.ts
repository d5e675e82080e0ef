/**
 * State that lives as long as the browser tab, and hooks that keep components up to date by polling or watching the
 * member while the tab is visible.
 */
import type { ClusterReport } from "@quorate/health";
import { createContext } from "preact";
import { useCallback, useContext, useEffect, useRef, useState } from "preact/hooks";
import { Drafts } from "./keys/drafts.ts";
import { Samples } from "./load/metric-samples.ts";
import { CallError, isRefusal, type LoginState, Member } from "./member/api-client.ts";
import { jsonRangeOf, type KeyRange } from "./member/bytes.ts";
import { PageState } from "./member/page-state.ts";

export class Page {
  readonly member: Member = new Member();
  /** The number of components that are still waiting for their first response. */
  readonly firstLoads: PageState<number> = new PageState(0);
  readonly drafts: Drafts = new Drafts();
  /**
   * The load metric samples, kept here so that the charts still have their data when the user returns to the "Load"
   * page.
   */
  readonly samples: Samples = new Samples();
  /**
   * The recent cluster status reports. They are kept here so that the other members' addresses are known even if the
   * member that serves the console fails while another page is open.
   */
  readonly reports: PageState<SeenReports> = new PageState<SeenReports>({ user: null, seen: [] });
}

/** The latest cluster reports, newest last, and the user who loaded them. */
interface SeenReports {
  readonly user: string | null;
  readonly seen: readonly { readonly report: ClusterReport; readonly atMs: number }[];
}

export const PageContext = createContext<Page | null>(null);

export function usePage(): Page {
  return useContext(PageContext)!;
}

/** Returns the login state, and re-renders the component when it changes. */
export function useSession(): LoginState {
  return usePage().member.logIns.use();
}

export interface Live<Value> {
  /**
   * The last successfully loaded value, which is kept while later attempts fail. Undefined until the first response.
   */
  readonly value: Value | undefined;
  /** Why the latest attempt failed; null if it did not. */
  readonly error: Error | null;
  /** Reloads immediately, for example after a write. */
  readonly refresh: () => void;
}

type Load<Value> = (member: Member, signal: AbortSignal) => Promise<Value>;

/** A hook that calls `load` once, when the component is mounted, and aborts it when the component is removed. */
export function useLoaded<Value>(load: Load<Value>): Omit<Live<Value>, "refresh"> {
  const { member } = usePage();
  const [state, setState] = useState<Omit<Live<Value>, "refresh">>({ value: undefined, error: null });
  useEffect(() => {
    const controller = new AbortController();
    load(member, controller.signal).then(
      (value) => setState({ value, error: null }),
      (error: Error) => controller.signal.aborted || setState({ value: undefined, error }),
    );
    return () => controller.abort();
  }, []);
  return state;
}

/**
 * A hook for what the user does, such as submitting a form. `attempt` runs `work` and never rejects. `isBusy` is true
 * meanwhile, and `error` is why the last attempt failed.
 */
export function useAttempt() {
  const { member } = usePage();
  const [state, setState] = useState<{ isBusy: boolean; error: Error | null }>({ isBusy: false, error: null });
  const attempt = async (work: (member: Member) => Promise<unknown>): Promise<void> => {
    setState({ isBusy: true, error: null });
    const error = await work(member).then(
      () => null,
      (reason: Error) => reason,
    );
    setState({ isBusy: false, error });
  };
  return { ...state, attempt };
}

/**
 * A hook that polls `load`, like {@link useLiveInFrame}. It also shows the page's loading indicator until the first
 * response.
 */
export function useLive<Value>(load: Load<Value>, everyMs: number, inputs: readonly unknown[] = []): Live<Value> {
  const { firstLoads } = usePage();
  const [hasAnswer, setHasAnswer] = useState(false);
  useEffect(() => {
    if (hasAnswer) return;
    firstLoads.set(firstLoads.value + 1);
    return () => firstLoads.set(firstLoads.value - 1);
  }, [hasAnswer]);
  const answered = (): void => setHasAnswer(true);
  return useLiveInFrame((member, signal) => load(member, signal).finally(answered), everyMs, inputs);
}

/**
 * Polls `load`, waiting `everyMs` after each response. Reloads immediately when one of `inputs` changes or a user logs
 * in.
 */
export function useLiveInFrame<Value>(
  load: Load<Value>,
  everyMs: number,
  inputs: readonly unknown[] = [],
): Live<Value> {
  const { session } = useSession();
  const next = (signal: AbortSignal): Promise<void> => pause(everyMs, signal);
  return useRounds(
    async (member, signal) => ({ value: await load(member, signal), next }),
    () => everyMs,
    [everyMs, session?.token, ...inputs],
  );
}

export interface Followed<Value> {
  readonly value: Value;
  /** The revision at which `value` was read from `ranges`. */
  readonly revision: number;
  readonly ranges: readonly KeyRange[];
}

/** `PAUSE_MS` is the minimum delay between two reads. `RETRY_MS` is the delay after a failed read. */
const PAUSE_MS = 1000;
const RETRY_MS = 3000;
/** The retry delay after a permission error, which is unlikely to resolve soon. */
const REFUSED_MS = 30_000;

/**
 * A hook that keeps keys up to date with a watch. `load` reads the keys and returns the ranges to watch. At the first
 * change in those ranges, the hook cancels the watch and reloads the keys, at most once per second. A thousand changes
 * per second therefore cost no more than one. Each watch starts just after the revision that was read, so no change is
 * missed, even after an interruption.
 *
 *     read ──▶ watch from the next revision on ──▶ first change ──▶ a second has passed ──▶ read …
 */
export function useFollowed<Value>(load: Load<Followed<Value>>, inputs: readonly unknown[]): Live<Value> {
  const { member } = usePage();
  return useRounds(
    async (_, signal) => {
      const { value, revision, ranges } = await load(member, signal);
      const next = async (signal: AbortSignal): Promise<void> => {
        // Without a leader, poll instead of watching, to detect when the cluster recovers.
        const changed = member.areReadsStale.value ? null : untilChanged(member, ranges, revision, signal);
        await Promise.all([pause(PAUSE_MS, signal), changed]);
      };
      return { value, next };
    },
    (error) => {
      // After a 401, do not retry: the login dialog has already been shown, and a retry would reopen it.
      if (error instanceof CallError && error.status === 401) return Number.POSITIVE_INFINITY;
      return isRefusal(error) ? REFUSED_MS : RETRY_MS;
    },
    inputs,
  );
}

/**
 * A hook that calls `load` repeatedly while the page is visible. `load` returns a promise `next`, which resolves when
 * the next call is due. After a failure, `retryMs` returns the delay before the next call.
 */
function useRounds<Value>(
  load: Load<{ readonly value: Value; readonly next: (signal: AbortSignal) => Promise<void> }>,
  retryMs: (error: Error) => number,
  inputs: readonly unknown[],
): Live<Value> {
  const { member } = usePage();
  const [state, setState] = useState<Omit<Live<Value>, "refresh">>({ value: undefined, error: null });
  const [round, setRound] = useState(0);
  const latest = useRef(load);
  latest.current = load;
  const refresh = useCallback(() => setRound((before) => before + 1), []);
  useEffect(() => {
    let looking: AbortController | null = null;
    const run = async (signal: AbortSignal): Promise<void> => {
      while (!signal.aborted) {
        try {
          const { value, next } = await latest.current(member, signal);
          if (signal.aborted) return;
          setState({ value, error: null });
          await next(signal);
        } catch (error) {
          if (signal.aborted) return;
          setState((before) => ({ ...before, error: error as Error }));
          await pause(retryMs(error as Error), signal);
        }
      }
    };
    const turn = (): void => {
      if (document.hidden) {
        looking?.abort();
        looking = null;
      } else if (looking === null) {
        looking = new AbortController();
        void run(looking.signal);
      }
    };
    document.addEventListener("visibilitychange", turn);
    turn();
    return () => {
      looking?.abort();
      document.removeEventListener("visibilitychange", turn);
    };
  }, [round, ...inputs]);
  return { ...state, refresh };
}

interface WatchAnswer {
  readonly events?: readonly unknown[];
  readonly canceled?: boolean;
  readonly compact_revision?: string;
  readonly cancel_reason?: string;
}

/** Resolves on the first change after `revision`, or when the connection closes. */
async function untilChanged(
  member: Member,
  ranges: readonly KeyRange[],
  revision: number,
  signal: AbortSignal,
): Promise<void> {
  if (ranges.length === 0) return pause(RETRY_MS, signal);
  const watch = new AbortController();
  let refusal: string | null = null;
  const requests = ranges.map((range) => ({ create_request: { ...jsonRangeOf(range), start_revision: revision + 1 } }));
  try {
    await member.follow<WatchAnswer>("/v3/watch", requests, AbortSignal.any([signal, watch.signal]), (answer) => {
      const { events = [], canceled = false, compact_revision = "0", cancel_reason = "" } = answer;
      if (canceled && compact_revision === "0") refusal = cancel_reason;
      if (canceled || events.length > 0) watch.abort();
    });
  } catch (error) {
    if (!watch.signal.aborted) throw error;
  }
  // As in etcd, the reason wraps the error's message in Go's text for a gRPC status.
  if (refusal !== null) throw new CallError(200, 2, `${refusal}`.replace(/^rpc error: code = \w+ desc = /, ""));
}

/** Sleeps for `durationMs`, resolving early if `signal` aborts. */
export function pause(durationMs: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      clearTimeout(timer);
      signal.removeEventListener("abort", end);
      resolve();
    };
    const timer = durationMs === Number.POSITIVE_INFINITY ? undefined : setTimeout(end, durationMs);
    signal.addEventListener("abort", end);
    if (signal.aborted) end();
  });
}
