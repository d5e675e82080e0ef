/**
 * A web server that shows each visitor the old or the new shop, depending on the feature flag `flags/newShop`.
 *
 *   node shop.ts PORT NEIGHBOUR      such as: node shop.ts 2389 http://127.0.0.1:2390
 *
 * Two servers render a page: the one that gets the request, and its neighbor, which adds the offers. Both evaluate the
 * flags at the same store revisions, so that no page is half old and half new:
 *
 *   browser ── /?user=ann ──▶ server ── /offers?user=ann, flags-revisions: 7-52 ──▶ neighbor
 */
import { createServer, type IncomingMessage } from "node:http";
import { connect } from "@quorate/client";
import { featureFlags } from "@quorate/client/recipes";
import { offersHtml, pageHtml } from "./pages.ts";

const [port, neighbour] = process.argv.slice(2);
const store = connect(process.env.ETCDCTL_ENDPOINTS ?? "http://localhost:2379");
const flags = featureFlags(store, "flags", { newShop: false });

async function page(user: string): Promise<string> {
  // No `await` between these two lines, or a flag could change in between.
  const isNew = flags.get("newShop", user);
  const headers = { "flags-revisions": flags.revisions };

  const url = `${neighbour}/offers?${new URLSearchParams({ user })}`;
  const offers = await fetch(url, { headers, signal: AbortSignal.timeout(5_000) });
  if (!offers.ok) throw new Error(`${url} answered ${offers.status}`);
  return pageHtml(user, isNew, await offers.text());
}

async function offers(user: string, { headers }: IncomingMessage): Promise<string> {
  const shown = await flags.at(String(headers["flags-revisions"] ?? flags.revisions), { timeout: "2s" });
  return offersHtml(shown.get("newShop", user));
}

const server = createServer(async (request, response) => {
  response.setHeader("content-type", "text/html; charset=utf-8");
  try {
    const { pathname, searchParams } = new URL(`http://localhost${request.url}`);
    const user = searchParams.get("user") ?? "guest";
    if (pathname === "/") response.end(await page(user));
    else if (pathname === "/offers") response.end(await offers(user, request));
    else response.writeHead(404).end("There is no such page.\n");
  } catch (error) {
    // For "fetch failed", the cause is more informative.
    console.error(String(error instanceof Error ? (error.cause ?? error) : error));
    response.writeHead(503).end("The shop cannot answer now. Please try again.\n");
  }
});

// Wait for the flags before serving. If the store is unavailable, start with the defaults.
await flags.reach(undefined, { timeout: "5s" }).catch((error) => {
  console.error(`The shop begins without its flags: ${error.message}`);
});
server.listen(Number(port), "127.0.0.1", () => console.log(`serves http://localhost:${port}/`));
