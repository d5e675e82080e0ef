import assert from "node:assert/strict";
import type { IncomingMessage, ServerResponse } from "node:http";
import { test } from "node:test";
import { heldWhileStarting } from "./starting-peer-port.ts";

test("a starting member serves only its registry and identity, and later only the connections that the voters' registries admit", () => {
  const waiting: (() => void)[] = [];
  const registry = { hasAskedVoters: false, afterAskingVoters: (then: () => void) => void waiting.push(then) };
  const served: string[] = [];
  const port = heldWhileStarting(
    registry,
    () => false,
    ({ url }) => void served.push(url!),
  );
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

test("a starting member serves its health report, and nothing more, to a caller with its own key", () => {
  const registry = { hasAskedVoters: false, afterAskingVoters: () => {} };
  const [own, other] = [{}, {}];
  const served: unknown[] = [];
  const port = heldWhileStarting(
    registry,
    ({ socket }) => socket === own,
    (request) => void served.push(request),
  );
  const requests = [
    { url: "/members/report", socket: own },
    { url: "/members/report", socket: other },
    { url: "/members/database", socket: own },
  ];
  for (const request of requests) port(request as IncomingMessage, {} as ServerResponse);
  assert.deepEqual(served, [requests[0]]);
});
