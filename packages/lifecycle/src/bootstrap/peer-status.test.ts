import assert from "node:assert/strict";
import { test } from "node:test";
import { type AnsweringMember, statusOfMember } from "./peer-status.ts";

test("a voter that cannot read the CA key reports its cluster without a join token", () => {
  const statusWith = (invite: () => string) => {
    const host = {
      members: () => [{ id: 1n, isLearner: false, peerUrls: ["https://10.0.0.1:2380"] }],
      isConnected: () => true,
      isRemoved: () => false,
      leader: () => 1n,
    };
    const member = { host, authority: { hasKey: true, invite }, clock: { wallMs: () => 0 } };
    return statusOfMember(member as unknown as AnsweringMember, 0n);
  };
  assert.equal(statusWith(() => "token").invitation, "token");
  const unreadable = (): string => {
    throw new Error("EACCES: permission denied");
  };
  assert.deepEqual(statusWith(unreadable), { kind: "cluster", invitation: null, hasRemoved: false });
});
