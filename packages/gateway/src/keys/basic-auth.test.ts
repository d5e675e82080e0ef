/** Tests how basic auth credentials become a token, using fake services that the test controls. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ERRORS, type ErrorKind } from "@quorate/api";
import { RangeRequest, RangeResponse, WatchRequest } from "@quorate/api/messages";
import type { CallFailure, CallOrigin, RunningCall, Services, StreamReader } from "../context.ts";
import { FakeExchange } from "../testing/fake-exchange.ts";
import { BasicAuthServices } from "./basic-auth.ts";
import { KeyRequest } from "./key-request.ts";

const RANGE = { path: "Range", request: RangeRequest, response: RangeResponse };

interface ListQuery extends RunningCall {
  readonly method: string;
  readonly token: string | undefined;
  readonly request: unknown;
  isAbandoned: boolean;
  answer(response: object): void;
  fail(kind: ErrorKind): void;
}

/** Fake services that record their calls. */
class Script implements Services {
  readonly calls: ListQuery[] = [];

  get last(): ListQuery {
    return this.calls.at(-1)!;
  }

  get methods(): string[] {
    return this.calls.map(({ method }) => method);
  }

  unary: Services["unary"] = (origin, { path }, request, done) =>
    this.#add(origin, path, request, (failure, response) => done(failure, response as never));

  open: Services["open"] = (origin, path, _type, requests, reader: StreamReader) =>
    this.#add(origin, path, requests, (failure) => reader.ended(failure));

  #add(
    origin: CallOrigin,
    path: string,
    request: unknown,
    done: (failure: CallFailure | null, response: object | null) => void,
  ): ListQuery {
    assert.equal(origin.metadata("authorization"), undefined, "no service sees the password as a token");
    const call: ListQuery = {
      method: path.slice(path.lastIndexOf("/") + 1),
      token: origin.metadata("token"),
      request,
      isAbandoned: false,
      answer: (response) => done(null, response),
      fail: (kind) => done(ERRORS[kind], null),
      abandon: () => {
        call.isAbandoned = true;
      },
      pause: () => {},
      unpause: () => {},
    };
    this.calls.push(call);
    return call;
  }
}

function client(password: string): KeyRequest {
  const headers = { authorization: `Basic ${btoa(`alice:${password}`)}` };
  return new KeyRequest(new FakeExchange("GET", "/kv/a", { headers }));
}

function setUp(): {
  script: Script;
  told: string[];
  ask: (password?: string) => RunningCall;
  logins: BasicAuthServices;
} {
  const script = new Script();
  const logins = new BasicAuthServices(script, { below: () => 3 });
  const told: string[] = [];
  const ask = (password = "x"): RunningCall =>
    logins.unary(client(password), RANGE, {}, (failure) => told.push(failure?.message ?? "ok"));
  return { script, told, ask, logins };
}

test("one login serves all concurrent and later calls with the same credentials", () => {
  const { script, told, ask } = setUp();
  ask();
  ask();
  assert.deepEqual(script.methods, ["Authenticate"]);
  assert.deepEqual(script.last.request, { name: "alice", password: "x" });
  script.last.answer({ token: "t.1" });
  ask();
  assert.deepEqual(script.methods, ["Authenticate", "Range", "Range", "Range"]);
  for (const call of script.calls.slice(1)) {
    assert.equal(call.token, "t.1");
    call.answer({});
  }
  assert.deepEqual(told, ["ok", "ok", "ok"]);
});

test("an expired token is renewed once", () => {
  const { script, told, ask } = setUp();
  ask();
  script.last.answer({ token: "t.1" });
  script.last.answer({});
  ask();
  script.last.fail("InvalidAuthToken");
  assert.equal(script.last.method, "Authenticate");
  script.last.answer({ token: "t.2" });
  assert.deepEqual([script.last.method, script.last.token], ["Range", "t.2"]);
  script.last.fail("InvalidAuthToken");
  assert.deepEqual(told, ["ok", ERRORS.InvalidAuthToken.message]);
});

test("a wrong password is checked every time, and never gets a cached token", () => {
  const { script, told, ask } = setUp();
  ask();
  script.last.answer({ token: "t.1" });
  for (let i = 0; i < 2; i++) {
    ask("y");
    assert.equal(script.last.method, "Authenticate");
    script.last.fail("AuthFailed");
  }
  assert.deepEqual(told, [ERRORS.AuthFailed.message, ERRORS.AuthFailed.message]);
});

test("while authentication is disabled, calls are made without a token", () => {
  const { script, told, ask } = setUp();
  ask();
  script.last.fail("AuthNotEnabled");
  assert.deepEqual([script.last.method, script.last.token], ["Range", undefined]);
  script.last.answer({});
  assert.deepEqual(told, ["ok"]);
});

test("a login is canceled when its last waiting call is canceled", () => {
  const { script, told, ask } = setUp();
  const [first, second] = [ask(), ask()];
  first.abandon();
  assert.equal(script.last.isAbandoned, false);
  second.abandon();
  assert.equal(script.last.isAbandoned, true);
  ask();
  assert.deepEqual(script.methods, ["Authenticate", "Authenticate"]);
  assert.deepEqual(told, []);
});

test("a stream is opened with a token that was just validated", () => {
  const { script, told, ask, logins } = setUp();
  ask();
  script.last.answer({ token: "t.1" });
  const reader = { received: () => {}, ended: (failure: CallFailure | null) => told.push(failure?.message ?? "ended") };
  logins.open(client("x"), "Watch", WatchRequest, [], { ...reader, requiresPermissions: false });
  assert.equal(script.last.method, "Txn");
  script.last.fail("InvalidAuthToken");
  script.last.answer({ token: "t.2" });
  script.last.answer({});
  assert.deepEqual([script.last.method, script.last.token], ["Watch", "t.2"]);
  script.last.fail("Stopped");
  assert.deepEqual(told, [ERRORS.Stopped.message]);
});
