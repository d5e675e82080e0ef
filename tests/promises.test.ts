/** Backward compatibility: every public interface recorded in tests/promises must still exist. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { differenceOf, LISTS } from "./promises/recorded.ts";

for (const name of Object.keys(LISTS)) {
  const skip = name === "metrics" && process.platform !== "linux" && "some metrics are read from Linux's /proc";
  test(`the ${name} of earlier releases are there, and new ones are recorded`, { skip }, async () => {
    const { added, gone } = await differenceOf(name);
    const lost =
      `These ${name} were promised and are gone or changed. Put them back. If every program written before goes on working ` +
      "all the same (docs/reference/compatibility.md), run `node tests/promises/record.ts --replace`:";
    if (gone.length > 0) assert.fail([lost, ...gone].join("\n  "));
    const news = `These ${name} are new. Later releases will have to keep them. Run \`node tests/promises/record.ts\` to record them:`;
    if (added.length > 0) assert.fail([news, ...added].join("\n  "));
  });
}
