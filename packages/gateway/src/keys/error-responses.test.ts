import assert from "node:assert/strict";
import { test } from "node:test";
import { ERRORS, type ErrorKind, StatusCode, UNFIT_REFUSAL } from "@quorate/api";
import { FakeExchange } from "../testing/fake-exchange.ts";
import { isOutcomeUnknown, problemOf, respondWithFailure, respondWithProblem } from "./error-responses.ts";
import { KeyRequest } from "./key-request.ts";

test("every service error maps to an HTTP status, and no message mentions etcd", () => {
  for (const kind of Object.keys(ERRORS) as ErrorKind[]) {
    const { status, error } = problemOf(ERRORS[kind]);
    assert.ok(status >= 400 && status < 600, kind);
    assert.doesNotMatch(error, /^etcdserver/);
  }
});

test("a timeout is retryable, and for a write it warns that the write may have been applied", () => {
  for (const kind of ["Timeout", "NoLeader", "ContextDeadlineExceeded"] as const) {
    const exchange = new FakeExchange("PUT", "/kv/a");
    respondWithFailure(new KeyRequest(exchange), ERRORS[kind]);
    assert.deepEqual([exchange.status, exchange.headers["retry-after"]], [503, "1"]);
    assert.match(exchange.text, /may have been made nevertheless/);
  }
});

test("a write that an unfit member refuses is explained, and is reported as not applied", () => {
  const refusal = { code: StatusCode.Unavailable, message: UNFIT_REFUSAL };
  const exchange = new FakeExchange("PUT", "/kv/a");
  respondWithFailure(new KeyRequest(exchange), refusal);
  assert.equal(exchange.status, 503);
  assert.match(exchange.text, /is unfit .* nothing was changed/);
  assert.equal(isOutcomeUnknown(refusal), false);
});

test("a write that was dropped is retryable, and is reported as not applied", () => {
  for (const [kind, text] of [
    ["ProposalDropped", /nothing was changed/],
    ["LeaseNotFound", /the ttl had passed/],
  ] as const) {
    const { status, headers, error } = problemOf(ERRORS[kind]);
    assert.deepEqual([status, headers, isOutcomeUnknown(ERRORS[kind])], [503, { "retry-after": "1" }, false]);
    assert.match(error, text);
  }
});

test("an error is a line of text, or an object if the client accepts JSON", () => {
  const problem = { status: 400, error: "no", hint: 'say "yes"' };
  const [text, json] = ["*/*", "application/json"].map((accept) => {
    const exchange = new FakeExchange("GET", "/kv/a", { headers: { accept } });
    respondWithProblem(exchange, problem);
    return exchange.text;
  });
  assert.equal(text, 'no; say "yes"\n');
  assert.deepEqual(JSON.parse(json!), { error: "no", hint: 'say "yes"' });
});

test("an EventSource is told to reconnect, because it stops on any error status", () => {
  const statusFor = (method: string, kind: ErrorKind): number => {
    const exchange = new FakeExchange(method, "/kv/a?watch", { headers: { accept: "text/event-stream" } });
    respondWithFailure(new KeyRequest(exchange), ERRORS[kind]);
    if (exchange.status === 200) assert.match(exchange.text, /^: .+\nretry: \d+\n\n$/);
    return exchange.status;
  };
  assert.deepEqual([statusFor("GET", "NoLeader"), statusFor("GET", "LeaderChanged")], [200, 200]);
  assert.equal(statusFor("GET", "PermissionDenied"), 403, "asking again would not help");
  assert.equal(statusFor("PUT", "NoLeader"), 503);
});

test("browsers get no basic auth challenge, but other clients do", () => {
  const challenged = (headers: Record<string, string>): boolean => {
    const exchange = new FakeExchange("GET", "/kv/a", { headers });
    respondWithFailure(new KeyRequest(exchange), ERRORS.UserEmpty);
    return exchange.headers["www-authenticate"] !== undefined;
  };
  assert.equal(challenged({ "user-agent": "curl/8" }), true);
  assert.equal(challenged({ "sec-fetch-mode": "cors" }), false);
  assert.equal(challenged({ "user-agent": "Mozilla/5.0 (X11)" }), false, "without TLS browsers send no Sec-Fetch-Mode");
});

test("a permission error suggests a grant command that removes no existing permission", () => {
  const hintFor = (method: string, target: string): string | undefined =>
    problemOf(ERRORS.PermissionDenied, new KeyRequest(new FakeExchange(method, target))).hint;
  const grant = "unless the user is suspended, root can grant it: quorate ctl role grant-permission ROLE";
  assert.equal(hintFor("GET", "/kv/a"), `${grant} read KEY`);
  assert.equal(hintFor("PUT", "/kv/a"), `${grant} readwrite KEY`);
  assert.equal(hintFor("GET", "/kv/a?list"), `${grant} read --prefix KEY`);
});
