/**
 * What lives as long as the page, whichever part of it shows, and how its parts keep up with the member: each loads again and again
 * what it shows, but only while somebody looks.
 */
import type { ClusterReport } from "@quorate/health";
import { createContext } from "preact";
import { useCallback, useContext, useEffect, useRef, useState } from "preact/hooks";
import { Drafts } from "./keys/drafts.ts";
import type { KeyRange } from "./keys/key-calls.ts";
import { Samples } from "./load/metric-samples.ts";
import { CallError, isRefusal, type LoginState, Member } from "./member/api-client.ts";
import { base64Of } from "./member/bytes.ts";
import { PageState } from "./member/page-state.ts";

export class Page {
  readonly member: Member = new Member();
  /** How many parts of the page have not had an answer yet. */
  readonly firstLoads: PageState<number> = new PageState(0);
  readonly drafts: Drafts = new Drafts();
  /** The charts go on where they were when the user comes back to them. */
  readonly samples: Samples = new Samples();
  /**
   * When this page's member goes while another part of the page is open, these still tell where the others are.
   */
  readonly reports: PageState<SeenReports> = new PageState<SeenReports>({ user: null, seen: [] });
}

/** The latest reports of the cluster, the newest last, and who has seen them. */
interface SeenReports {
  readonly user: string | null;
  readonly seen: readonly { readonly report: ClusterReport; readonly atMs: number }[];
}

export const PageContext = createContext<Page | null>(null);

export function usePage(): Page {
  return useContext(PageContext)!;
}

/** The log-in of this page. The component is drawn again when it changes. */
export function useSession(): LoginState {
  return usePage().member.logIns.use();
}

export interface Live<Value> {
  /** undefined until the first answer. The last good one stays while later attempts fail. */
  readonly value: Value | undefined;
  /** Why the latest attempt failed; null if it did not. */
  readonly error: Error | null;
  /** Asks at once, after a change, for instance. */
  readonly refresh: () => void;
}

type Load<Value> = (member: Member, signal: AbortSignal) => Promise<Value>;

/** {@link useLiveInFrame}, and until the first answer the page says that it is loading. */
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

/** `load` is asked again every `everyMs` after its answer, and at once when one of `inputs` changes or somebody logs in. */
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
  /** The value says how these ranges were at this revision. */
  readonly revision: number;
  readonly ranges: readonly KeyRange[];
}

/** Between two reads, and after a failed one. */
const PAUSE_MS = 1000;
const RETRY_MS = 3000;
/** A permission seldom comes while one waits for it. */
const REFUSED_MS = 30_000;

/**
 * Shows keys as they are, by watching them: the first change in the ranges that `load` names ends the watch, the keys are read anew,
 * and the next watch goes on behind what has been read. So a thousand changes a second cost as little as one, and nothing is missed
 * after an interruption.
 *
 *     read ──▶ watch from the next revision on ──▶ first change ──▶ a second has passed ──▶ read …
 */
export function useFollowed<Value>(load: Load<Followed<Value>>, inputs: readonly unknown[]): Live<Value> {
  const { member } = usePage();
  return useRounds(
    async (_, signal) => {
      const { value, revision, ranges } = await load(member, signal);
      const next = async (signal: AbortSignal): Promise<void> => {
        // As long as no leader answers, only asking again tells whether there is one.
        const changed = member.areReadsStale.value ? null : untilChanged(member, ranges, revision, signal);
        await Promise.all([pause(PAUSE_MS, signal), changed]);
      };
      return { value, next };
    },
    (error) => {
      // The user has been asked to log in, and is not asked again and again.
      if (error instanceof CallError && error.status === 401) return Number.POSITIVE_INFINITY;
      return isRefusal(error) ? REFUSED_MS : RETRY_MS;
    },
    inputs,
  );
}

/** `load` says what has to happen before it is called again, and `retryMs` how long to wait after a failure. */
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

/** Resolves with the first change behind `revision`, or when the connection ends. */
async function untilChanged(
  member: Member,
  ranges: readonly KeyRange[],
  revision: number,
  signal: AbortSignal,
): Promise<void> {
  if (ranges.length === 0) return pause(RETRY_MS, signal);
  const watch = new AbortController();
  let refusal: string | null = null;
  const requests = ranges.map(({ key, end }) => ({
    create_request: { key: base64Of(key), range_end: base64Of(end), start_revision: `${revision + 1}` },
  }));
  try {
    await member.follow<WatchAnswer>("/v3/watch", requests, AbortSignal.any([signal, watch.signal]), (answer) => {
      const { events = [], canceled = false, compact_revision = "0", cancel_reason = "" } = answer;
      if (canceled && compact_revision === "0") refusal = cancel_reason;
      if (canceled || events.length > 0) watch.abort();
    });
  } catch (error) {
    if (!watch.signal.aborted) throw error;
  }
  if (refusal !== null) throw new CallError(200, 2, refusal);
}

/** Ends at once when `signal` aborts. */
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
