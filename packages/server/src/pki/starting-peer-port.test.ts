import assert from "node:assert/strict";
import type { IncomingMessage, ServerResponse } from "node:http";
import { test } from "node:test";
import { heldWhileStarting } from "./starting-peer-port.ts";

test("a starting member serves only its registry and identity, and later only the connections that the voters' registries admit", () => {
  const waiting: (() => void)[] = [];
  const registry = { hasAskedVoters: false, afterAskingVoters: (then: () => void) => void waiting.push(then) };
  const served: string[] = [];
  const port = heldWhileStarting(registry, ({ url }) => void served.push(url!));
  const [member, revoked] = [{ destroyed: false }, { destroyed: false, destroy: () => {} }];
  const call = (url: string, socket: object): void => port({ url, socket } as IncomingMessage, {} as ServerResponse);
  call("/raft", member);
  call("/members/registry?wait", member);
  call("/members/identity", member);
  call("/members/database?/members/registry", revoked);
  assert.deepEqual(served, ["/members/registry?wait", "/members/identity"]);
  revoked.destroyed = true;
  registry.hasAskedVoters = true;
  for (const then of waiting) then();
  call("/version", member);
  assert.deepEqual(served, ["/members/registry?wait", "/members/identity", "/raft", "/version"]);
});
