import assert from "node:assert/strict";
import { test } from "node:test";
import type { RejoinCause } from "../supervisor/actions.ts";
import { isAwaitedReplacement, type ReadmissionHost, readmit } from "./readmission.ts";

/** The host's calls and the result. `isAccepted`: the cluster awaits the member, or accepts its token. */
async function stepsOf(
  mode: ReadmissionHost["mode"],
  cause: RejoinCause,
  when: "now" | "later" | "never",
  isAccepted: boolean,
  hasUnusedToken = false,
): Promise<string> {
  const steps: string[] = [];
  const step =
    <T>(name: string, result: T) =>
    async (): Promise<T> => {
      steps.push(name);
      return result;
    };
  const result = await readmit(cause, {
    mode,
    isAwaited: step("ask", isAccepted),
    issueToken: step("issue", when),
    hasUnusedToken: () => hasUnusedToken,
    redeemToken: (needsNewKey) => step(needsNewKey ? "rekey" : "redeem", isAccepted)(),
    close: step("close", undefined),
    quarantine: step("quarantine", undefined),
  });
  return [...steps, result].join(" ");
}

test("files are quarantined only after an admission, and only when they are closed", async () => {
  for (const mode of ["flags", "ca", "secret"] as const) {
    for (const cause of ["damaged", "removed", "superseded"] as const) {
      for (const when of ["now", "later", "never"] as const) {
        for (const bits of [0, 1, 2, 3]) {
          const isAccepted = bits % 2 === 1;
          const steps = await stepsOf(mode, cause, when, isAccepted, bits > 1);
          const isAdmitted = (when === "now" && steps.includes("issue")) || (isAccepted && /ask|redeem/.test(steps));
          assert.match(steps, isAdmitted ? /close quarantine admitted$/ : /^(?!.*quarantine).*(declined|leaderless)$/);
        }
      }
    }
  }
});

test("a corrupt member issues its own token, and one that was removed or superseded never does", async () => {
  assert.equal(await stepsOf("ca", "damaged", "now", false), "issue close quarantine admitted");
  assert.equal(await stepsOf("ca", "removed", "now", false), "redeem declined");
  assert.equal(await stepsOf("ca", "superseded", "now", true), "redeem close quarantine admitted");
  assert.equal(await stepsOf("flags", "damaged", "now", false), "ask declined");
});

test("a clone joins with a key of its own", async () => {
  assert.equal(await stepsOf("ca", "cloned", "now", true), "rekey close quarantine admitted");
});

test("while the others have no leader, only an unused token or the secret is tried", async () => {
  assert.equal(await stepsOf("ca", "damaged", "later", true), "issue leaderless");
  assert.equal(await stepsOf("ca", "damaged", "later", false, true), "issue redeem leaderless");
  assert.equal(await stepsOf("secret", "damaged", "later", true), "close issue redeem close quarantine admitted");
});

test("a replacement has this machine's address and another id, and has never started", () => {
  const listed = { id: 2n, name: "", peerUrls: ["here"], clientUrls: [], isLearner: false };
  assert.equal(isAwaitedReplacement(listed, ["here"], 1n), true);
  assert.equal(isAwaitedReplacement(listed, ["here"], 2n), false);
  assert.equal(isAwaitedReplacement(listed, ["elsewhere"], 1n), false);
  assert.equal(isAwaitedReplacement({ ...listed, clientUrls: ["client"] }, ["here"], 1n), false);
});
