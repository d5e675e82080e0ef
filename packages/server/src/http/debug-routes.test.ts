import assert from "node:assert/strict";
import { test } from "node:test";
import type { HttpResponse } from "@quorate/host/http/responses";
import { DebugRoutes, type DebugSources } from "./debug-routes.ts";

const file = Uint8Array.of(1, 2, 3);
const secondsAsked: number[] = [];
let isBusy = false;
const sources: DebugSources = {
  cmdline: ["quorate", "serve"],
  variables: () => ({ file_descriptor_limit: 7, "raft.status": { term: 2 } }),
  profiles: {
    cpu: (seconds, done) => {
      secondsAsked.push(seconds);
      if (!isBusy) done(file);
      return !isBusy;
    },
    heap: (done) => done(file),
  },
};

function ask(target: string): HttpResponse {
  const routes = new DebugRoutes(sources);
  const [path, query] = target.split("?") as [string, string?];
  assert.ok(routes.knows(path));
  let answer: HttpResponse | null = null;
  routes.handle(path, new URLSearchParams(query), (response) => {
    assert.equal(answer, null, "answered twice");
    answer = response;
  });
  assert.ok(answer);
  return answer;
}

test("/debug/vars is JSON with a line for each variable", () => {
  const { headers, body } = ask("/debug/vars");
  assert.equal(body, '{\n"cmdline": ["quorate","serve"],\n"file_descriptor_limit": 7,\n"raft.status": {"term":2}\n}\n');
  assert.equal(headers["content-type"], "application/json; charset=utf-8");
});

test("profiles are not served unless enabled", () => {
  const routes = new DebugRoutes({ ...sources, profiles: null });
  assert.ok(routes.knows("/debug/vars"));
  assert.ok(!routes.knows("/debug/pprof/"));
  assert.ok(!routes.knows("/debug/pprof/heap"));
});

test("a profile is a file, over 30 seconds unless the caller says otherwise, and 300 at the most", () => {
  for (const target of ["heap", "profile", "profile?seconds=5", "profile?seconds=x", "profile?seconds=-1"]) {
    const { status, body, headers } = ask(`/debug/pprof/${target}`);
    assert.deepEqual([status, body], [200, file]);
    assert.match(headers["content-disposition"]!, /^attachment; filename="(heap|profile)"$/);
  }
  assert.deepEqual(secondsAsked, [30, 5, 30, 30]);
  assert.equal(ask("/debug/pprof/profile?seconds=301").status, 400);
  assert.equal(secondsAsked.length, 4);
});

test("an unavailable profile returns an explanation that pprof displays", () => {
  isBusy = true;
  const busy = ask("/debug/pprof/profile");
  isBusy = false;
  assert.deepEqual([busy.status, busy.headers["x-go-pprof"]], [500, "1"]);
  assert.match(String(busy.body), /already in use/);
  const goroutines = ask("/debug/pprof/goroutine");
  assert.deepEqual([goroutines.status, goroutines.body], [404, "there are no goroutines here; see profile\n"]);
  assert.equal(ask("/debug/pprof/constructor").body, "Unknown profile\n");
  assert.equal(ask("/debug/pprof/cmdline").body, "quorate\0serve");
  assert.match(String(ask("/debug/pprof/").body), /^profile\?seconds=30 /m);
});
