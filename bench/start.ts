/**
 * Measures the time from process start to the first response, and the memory usage: with an empty store, and with a
 * million keys of 256 B. The page cache is warm, as after an upgrade.
 */
import { preload, sleep } from "./load/closed-loop.ts";
import { interleaved, roundsOr, rowsOf } from "./load/compare.ts";
import { MeasuredServer, type ServerKind } from "./load/servers.ts";

const MILLION = 1_000_000;
/**
 * The wait before idle memory is measured. A member releases its write-only resources after ten seconds without writes.
 */
const SETTLE_MS = 15_000;
const MEGABYTE = 1e6;

interface Seen {
  readonly emptyReadyMs: number;
  readonly emptyRss: number;
  readonly loadedRss: number;
  readonly restartReadyMs: number;
  readonly restartRss: number;
}

const row = rowsOf(await interleaved(roundsOr(2), measure));
await row("start, empty", 1, 1, (each) => each.emptyReadyMs, " ms");
await row("RSS idle, empty (at most 90 MB)", 0.33, 0.33, (each) => each.emptyRss / MEGABYTE, " MB");
await row("RSS after loading 1M keys", 1, 2, (each) => each.loadedRss / MEGABYTE, " MB");
await row("start with 1M keys", 4, 12, (each) => each.restartReadyMs, " ms");
await row("RSS after a restart with 1M keys", 1, 2, (each) => each.restartRss / MEGABYTE, " MB");

async function measure(kind: ServerKind): Promise<Seen> {
  const empty = await MeasuredServer.start(kind);
  await sleep(SETTLE_MS);
  const emptyRss = empty.memory().rssBytes;
  await preload(empty.port, MILLION);
  await sleep(SETTLE_MS);
  const loadedRss = empty.memory().rssBytes;
  await empty.stop();
  const again = await MeasuredServer.start(kind, empty.place.dataDirectory);
  await sleep(SETTLE_MS);
  const restartRss = again.memory().rssBytes;
  await again.dispose();
  return { emptyReadyMs: empty.readyMs, emptyRss, loadedRss, restartReadyMs: again.readyMs, restartRss };
}
