/** Takes screenshots of the console in Chromium, on a temporary cluster of three members with sample keys. */
import { join } from "node:path";
import { withPage } from "../../tests/console/browser.ts";
import { JsonApi } from "../../tests/console/json-api.ts";
import { withCluster } from "../../tests/harness/cluster.ts";
import { sleep } from "../../tests/harness/processes.ts";

/** Overrides the test harness: its short timeouts would cause elections, and the console warns about disabled fsync. */
const FLAGS = ["--heartbeat-interval=100", "--election-timeout=5000", "--unsafe-no-fsync=false"] as const;
const SHOWN_KEY = "/config/checkout";
const WRITES: readonly (readonly [key: string, value: unknown])[] = [
  [SHOWN_KEY, { currency: "EUR", timeoutMs: 5000, retries: 2, providers: ["card"] }],
  ["/config/gateway", { requestsPerSecond: 500 }],
  ["/config/search", { shards: 8, replicas: 2 }],
  ["/features/dark-mode", true],
  ["/features/one-click-order", false],
  ["/services/checkout/10.0.1.11:8080", { zone: "a" }],
  ["/services/checkout/10.0.2.14:8080", { zone: "b" }],
  ["/services/search/10.0.1.23:9200", { zone: "a" }],
  [SHOWN_KEY, { currency: "EUR", timeoutMs: 3000, retries: 2, providers: ["card"] }],
  [SHOWN_KEY, { currency: "EUR", timeoutMs: 3000, retries: 3, providers: ["card", "invoice"] }],
];

export function writeConsoleScreenshots(directory: string): Promise<void> {
  return withCluster({ size: 3, flags: FLAGS }, async (cluster) => {
    const { clientUrl } = await cluster.leader();
    const api = new JsonApi(new URL(clientUrl).host);
    for (const [key, value] of WRITES) await api.put(key, JSON.stringify(value, null, 2));
    await withPage(
      async (page) => {
        await page.send("Emulation.setScrollbarsHidden", { hidden: true });
        await page.open(`${clientUrl}/ui/#/keys/${encodeURIComponent(SHOWN_KEY)}`);
        await page.untilText("gateway");
        await page.untilText("invoice");
        await page.screenshot(join(directory, "console-keys.png"));
        // The console shows each member's latest latencies, which Chromium's start has inflated.
        for (let count = 0; count < 50; count++) {
          await api.put("/jobs/last-run", String(count));
          await sleep(100);
        }
        await page.click("Cluster", "link");
        await page.untilText("The cluster is healthy");
        // The round-trip times appear after three peer probes.
        await page.untilNoText("Responds in");
        await page.screenshot(join(directory, "console-cluster.png"));
      },
      { width: 1280, height: 680 },
    );
  });
}
