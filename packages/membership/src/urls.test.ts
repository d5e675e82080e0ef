import assert from "node:assert/strict";
import { property } from "@quorate/platform/testing";
import { parseUrl, parseUrls } from "./urls.ts";

property(
  "a URL gives its parts, and a damaged list is refused in etcd's words or names the same URLs again",
  (round) => {
    for (const chance of round.cases(400)) {
      const scheme = chance.pick(["http", "https"]);
      const [host, port] = [chance.pick(["", "localhost", "10.0.0.1", "fd00::1"]), chance.below(65_536)];
      const text = `${scheme}://${host.includes(":") ? `[${host}]` : host}:${port}`;
      assert.deepEqual(parseUrl(text), { text, scheme, host, port, path: "" });
      const damaged = chance.mutatedText(`${text},unix://a/b`, ["://", "@", "?", "HTTP", "[::1]"]);
      const urls = round.attempt(() => parseUrls(damaged), /^Error: URL (scheme|address|must)/) ?? [];
      assert.deepEqual(parseUrls(urls.map((url) => url.text).join()), urls);
      assert.ok(urls.every((url) => url.port >= 0 && url.port <= 65_535));
    }
  },
);
