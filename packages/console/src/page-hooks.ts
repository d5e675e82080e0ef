/**
 * State that lives as long as the browser tab, and hooks that keep components up to date while the tab is visible.
 *
 * They poll, and never watch. A browser has six connections per host for all its windows, and each watch would hold one.
 * A silent watch also looks the same whether nothing changes or the member hangs.
 */
import type { ClusterReport } from "@quorate/health";
import { createContext } from "preact";
import { useCallback, useContext, useEffect, useRef, useState } from "preact/hooks";
import { Deletions } from "./keys/deletions.ts";
import { Drafts } from "./keys/drafts.ts";
import { Samples } from "./load/metric-samples.ts";
import { CallError, isRefusal, type LoginState, Member, overdueError } from "./member/api-client.ts";
import { PageState } from "./member/page-state.ts";

export class Page {
  readonly member: Member = new Member();
  /** The number of components that are still waiting for their first response. */
  readonly firstLoads: PageState<number> = new PageState(0);
  readonly drafts: Drafts = new Drafts();
  readonly deletions: Deletions = new Deletions();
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

  /** True if closing or reloading the tab would lose something that the user has begun. */
  get hasUnfinishedWork(): boolean {
    return !this.drafts.isEmpty || this.deletions.hasUnfinishedUndo;
  }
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
  /** Why `value` is not current: the latest attempt has failed, or is overdue. Otherwise null. */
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
  return useRounds(load, () => everyMs, [everyMs, session?.token, ...inputs]);
}

/** The delays between two reads of keys: after a success, a failure, and a permission error, which is likely to last. */
const FOLLOW_MS = 1000;
const RETRY_MS = 3000;
const REFUSED_MS = 30_000;

/** A hook that keeps keys up to date. Unlike {@link useLive}, it slows down after an error. */
export function useFollowed<Value>(load: Load<Value>, inputs: readonly unknown[]): Live<Value> {
  const delayMs = (error: Error | null): number => {
    if (error === null) return FOLLOW_MS;
    // After a 401, do not retry: the login dialog has already been shown, and a retry would reopen it.
    if (error instanceof CallError && error.status === 401) return Number.POSITIVE_INFINITY;
    return isRefusal(error) ? REFUSED_MS : RETRY_MS;
  };
  return useRounds(load, delayMs, inputs);
}

/** What a page shows stops being current when the answer that renews it takes this long. */
export const OVERDUE_MS = 5000;

/**
 * A hook that calls `load` repeatedly while the page is visible. `delayMs` gets the error of a call, or null, and returns
 * the delay before the next one. An overdue call is reported as an error, and may still succeed.
 */
function useRounds<Value>(
  load: Load<Value>,
  delayMs: (error: Error | null) => number,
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
      const report = (change: { value?: Value; error: Error | null }): void => {
        if (!signal.aborted) setState((before) => ({ ...before, ...change }));
      };
      while (!signal.aborted) {
        const overdue = setInterval(() => report({ error: overdueError() }), OVERDUE_MS);
        const outcome = await latest.current(member, signal).then(
          (value) => ({ value, error: null }),
          (error: Error) => ({ error }),
        );
        clearInterval(overdue);

        report(outcome);
        await pause(delayMs(outcome.error), signal);
      }
    };
    const turn = (): void => {
      if (document.hidden) {
        looking?.abort();
        looking = null;
      } else if (looking === null) {
        looking = new AbortController();
        void run(looking.signal);
        // What was loaded before the page was hidden has aged.
        setState((before) => ({ ...before }));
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
