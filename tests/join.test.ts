/**
 * Grows a cluster from nothing to three machines: the first member creates its own CA, and the others join with join
 * tokens. join-mistakes.test.ts has the joins that go wrong.
 */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { describe, it } from "node:test";
import { dataOf, invitation, quorate, serve, skip, untilVotes } from "./harness/loopback-machines.ts";
import { until } from "./harness/processes.ts";

describe("a cluster that grows by join tokens", { skip }, () => {
  it("has three voters after two joins, and survives the loss of the first machine", async () => {
    const first = serve(1);
    await until("the first member serves", () => first.log.includes("ready to serve client requests"));
    await quorate(1, "put", "greeting", "hello");
    await untilVotes(serve(2, "--join", await invitation(1)));
    const used = await invitation(2);
    await untilVotes(serve(3, "--join", used));
    await first.end("SIGKILL");
    assert.equal(await quorate(3, "get", "greeting"), "greeting\nhello\n");
    assert.match(await quorate(3, "member", "list"), /^(\w+, started, .*, false\n){3}$/);

    // Create a client file for a remote application. These members are reached without TLS, but the file is still
    // parsed.
    const printed = await quorate(3, "cluster", "client", "app", "--days", "7");
    assert.match(printed, /^Wrote app\.pem, valid for 7 days/);
    assert.equal(await quorate(3, "get", "greeting", "--client-file", "app.pem"), "greeting\nhello\n");

    // Any voter can issue a join token, and each token admits only one member.
    assert.notEqual(await invitation(3), used);
    const stranger = serve(4, "--join", used);
    await until("the second machine with the same invitation is refused", () => stranger.hasExited);
    assert.match(
      stranger.log,
      /the join token was used by the member at https:\/\/[\d.]+\.3:2380; create one for each/,
    );
    assert.ok(!existsSync(dataOf(4)));
  });
});
