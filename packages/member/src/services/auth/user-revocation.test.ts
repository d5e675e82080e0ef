import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { StatusCode } from "@quorate/api";
import { AuthClient } from "../../testing/auth-client.ts";
import { FakeCall } from "../../testing/fake-call.ts";
import { SimulatedMember } from "../../testing/simulated-member.ts";
import { UserRevocation } from "./user-revocation.ts";

test("a user is deleted only after its client files are revoked, and stays if that fails", async () => {
  const simulated = await SimulatedMember.serving();
  new AuthClient(simulated).add("app");
  const revoked = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const pending = [...revoked];
  const revocation = new UserRevocation(simulated.member, { revokeUser: () => pending.shift()!.promise });

  const removals: number[] = [];
  const calls = revoked.map((_, i) => {
    const call = new FakeCall("/etcdserverpb.Auth/UserDelete");
    revocation.before(call, "app", () => removals.push(i));
    return call;
  });
  simulated.advance(1000);
  assert.deepEqual([pending.length, removals.length], [0, 0]);

  revoked[0]!.reject(new Error("most voters do not respond"));
  revoked[1]!.resolve();
  await setImmediate();
  assert.deepEqual(removals, [1]);
  assert.equal(calls[0]!.status?.code, StatusCode.FailedPrecondition);
  assert.match(calls[0]!.status!.message, /the user was not deleted, .*: most voters do not respond$/);
});
