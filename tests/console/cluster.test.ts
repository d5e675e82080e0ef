/** The page about the cluster, while members fail and come back. */
import assert from "node:assert/strict";
import { after, describe, it } from "node:test";
import { SharedCluster, withCluster } from "../harness/cluster.ts";
import { without } from "../harness/programs.ts";
import { withPage } from "./browser.ts";

/** On a busy machine the harness's short timeouts would let members elect another leader than the test expects. */
const FLAGS = ["--heartbeat-interval=100", "--election-timeout=5000"] as const;

const shared = new SharedCluster(() => ({ size: 3, flags: FLAGS }));
after(() => shared.dispose());

describe("the page about the cluster", { skip: without("chromium"), timeout: 300_000 }, () => {
  it("shows a killed leader, then the new leader, and reports healthy once the member is back", () =>
    shared.with(async (cluster) => {
      const [leader, follower] = [await cluster.leader(), await cluster.follower()];
      await withPage(async (page) => {
        await page.open(`${follower.clientUrl}/`);
        await page.untilText(`${leader.name} leads 3 voting members; the cluster survives 1 failure.`);
        await leader.end("SIGKILL");
        await page.untilText(`${leader.name} at ${leader.clientUrl.replace("http://", "")} does not answer`);
        await page.untilText("The cluster works, but needs your attention");
        await page.untilText(`quorate cluster replace ${leader.name} --endpoints=`);
        const next = await cluster.leader();
        await page.untilText(`${next.name} leads 3 voting members; the cluster survives no failure.`);
        await leader.start();
        await cluster.untilHealthy();
        await page.untilText("The cluster is healthy");
      });
    }));

  it("shows the probes' round-trip time, and never calls the duration of a status request a round trip", () =>
    shared.with(async (cluster) => {
      const { clientUrl } = await cluster.leader();
      await withPage(async (page) => {
        await page.open(`${clientUrl}/ui/`);
        // Every status request took 777 ms. The serving member has probed one of its two peers, in 333 ms.
        await page.run(`{
          const realFetch = fetch;
          window.fetch = async (path, options) => {
            const response = await realFetch(path, options);
            if (path !== "cluster.json") return response;
            const report = await response.json();
            const peers = report.members.filter(({ id }) => id !== report.askedId);
            for (const peer of peers) peer.roundTripMs = 777;
            const asked = report.members.find(({ id }) => id === report.askedId);
            asked.report.links = [{ id: peers[0].id, isCut: false, roundTripMs: 333 }];
            return Response.json(report);
          };
        }`);
        await page.untilText("777 ms");
        assert.doesNotMatch(await page.text(), /Round trip\s+777 ms/);
        await page.untilText("Round trip 333 ms");
        await page.untilText("Responds in 777 ms");
      });
    }));

  it("transfers leadership after explaining the effect, and shows a command where it cannot", () =>
    shared.with(async (cluster) => {
      const [leader, follower] = [await cluster.leader(), await cluster.follower()];
      await withPage(async (page) => {
        await page.open(`${follower.clientUrl}/ui/`);
        await page.click("Make leader", "button");
        await page.untilText("Only the leader can transfer leadership");
        await page.untilText(`quorate ctl --endpoints=${leader.clientUrl} move-leader`);
        await page.press("Escape");
        await page.untilNoText("Only the leader can transfer leadership");
        await page.open(`${leader.clientUrl}/ui/`);
        await page.click("Make leader", "button");
        await page.untilText(`takes over from ${leader.name}`);
        await page.press("Tab");
        await page.press("Tab");
        await page.press("Enter");
        await page.untilText("leads now.");
      });
      assert.notEqual(await cluster.leader(), leader);
    }));

  it("promotes and removes members after showing the quorum arithmetic, and rejects changes that would lose the quorum", () =>
    withCluster({ size: 2, flags: [...FLAGS, "--strict-reconfig-check=false"] }, async (cluster) => {
      const [leader, follower] = [await cluster.leader(), await cluster.follower()];
      const learner = await cluster.add({ isLearner: true });
      await withPage(async (page) => {
        await page.open(`${leader.clientUrl}/ui/`);
        await page.untilText(`${learner.name} is a learner`);
        await page.click("Promote to voter", "button");
        await page.untilText(`give ${learner.name} its vote: after this step 3 of 3 voters answer, and 2 are needed`);
        await page.click(`Promote ${learner.name}`, "button");
        await page.untilText(`${learner.name} votes now.`);
        await page.untilText("leads 3 voting members");

        await page.click(`Remove ${leader.name}`, "button");
        await page.untilText(`hand leadership from ${leader.name} to`);
        await page.click("First transfer leadership", "button");
        await page.untilText(`takes over from ${leader.name}`);
        await page.click("Cancel", "button");

        await learner.end("SIGKILL");
        await page.untilText(`quorate cluster replace ${learner.name}`);
        await page.click(`Remove ${follower.name}`, "button");
        await page.untilText(
          `remove ${follower.name}: after this step 1 of 2 voters answers, and 2 are needed: refused`,
        );
        await page.click("Close", "button");
        await page.click(`Remove ${learner.name}`, "button");
        await page.untilText(`remove ${learner.name}: after this step 2 of 2 voters answer, and 2 are needed`);
        await page.click(`Remove ${learner.name}`, "button");
        await page.untilText(`${learner.name} was removed.`);
        await page.untilText("leads 2 voting members");
      });
    }));

  it("shows a member's keys when the other members are down", () =>
    shared.with(async (cluster) => {
      const asked = await cluster.leader();
      const others = cluster.members.filter((each) => each !== asked);
      assert.ok((await fetch(`${asked.clientUrl}/kv/kept`, { method: "PUT", body: "a value" })).ok);
      await withPage(async (page) => {
        page.expectError(/Failed to load resource/);
        await page.open(`${asked.clientUrl}/ui/`);
        await page.untilText("The cluster is healthy");
        await Promise.all(others.map((each) => each.end("SIGKILL")));
        await page.untilText("quorate cluster rescue");
        await page.untilNoText("quorate cluster replace");
        await page.click("Keys", "link");
        await page.untilText("The cluster is unavailable. This is one member's local data");
        await page.click("kept", "link");
        await page.untilText("a value");
        await Promise.all(others.map((each) => each.start()));
        await page.untilNoText("The cluster is unavailable");
      });
    }));

  it("links to other members when the member that serves the page is down", () =>
    shared.with(async (cluster) => {
      const [asked, other] = [await cluster.follower(), await cluster.leader()];
      await withPage(async (page) => {
        page.expectError(/Failed to load resource/);
        await page.open(`${asked.clientUrl}/ui/`);
        await page.untilText("The cluster is healthy");
        await asked.end("SIGKILL");
        await page.untilText("Lost the connection to this member");
        await page.click(other.name, "link");
        await page.untilText(`${asked.name} at ${asked.clientUrl.replace("http://", "")} does not answer`);
      });
    }));

  it("lists observers with their names as text, and works at an observer's own address", () =>
    shared.with(async (cluster) => {
      const observer = await cluster.observe(["--name=<b>near</b>"]);
      await observer.untilHealthy();
      await withPage(async (page) => {
        await page.open(`${observer.clientUrl}/ui/`);
        await page.untilText("leads 3 voting members");
        await page.untilText(/<b>near<\/b> \(serves this page\)\s+up to date\s+m\d/);
        await page.click("Keys", "link");
        await (await cluster.leader()).calls.put("seen-by-observer", "v");
        await page.untilText("seen-by-observer");
        await page.click("Leases and locks", "link");
        await page.untilText("There are no leases.");
      });
      await observer.end("SIGTERM");
    }));
});

describe("the page about the load", { skip: without("chromium"), timeout: 300_000 }, () => {
  it("counts read-only transactions as reads", () =>
    shared.with(async (cluster) => {
      const { clientUrl } = await cluster.leader();
      const body = JSON.stringify({ success: [{ request_range: { key: btoa("a") } }] });
      await withPage(async (page) => {
        await page.open(`${clientUrl}/ui/#/load`);
        await page.until("there are reads, and no writes", async () => {
          await (await fetch(`${clientUrl}/v3/kv/txn`, { method: "POST", body })).text();
          return /Reads\s+[1-9][\d.]*\s+Writes\s+0\s/.test(await page.text());
        });
      });
    }));

  it("shows recent figures as text next to the charts", () =>
    shared.with(async (cluster) => {
      await withPage(async (page) => {
        await page.open(`${(await cluster.leader()).clientUrl}/ui/#/load`);
        await page.untilText(/In use\s+\d+ MB/);
        await page.until("there are charts", () => page.run("document.querySelectorAll('canvas').length === 8"));
      });
    }));
});
