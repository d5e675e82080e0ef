import assert from "node:assert/strict";
import { test } from "node:test";
import { StoreError, UnavailableError } from "@quorate/client";
import { RpcError, StatusCode } from "@quorate/rpc";
import { CommandError, EXIT, flagError } from "../command/errors.ts";
import { Printer } from "../command/result-printer.ts";
import { withFlagNames } from "./connection-options.ts";
import { hintFor } from "./ctl-dialect.ts";
import { GLOBAL_FLAGS } from "./global-flags.ts";

function adviceFor(error: Error): string {
  return hintFor(error, "quorate ctl get", GLOBAL_FLAGS);
}

function failed(cause: unknown): CommandError {
  return new CommandError("context deadline exceeded", { cause });
}

test("the hint for an unreachable member gives the cause, using flag names", () => {
  const text = "https://a:2379: the member's certificate is from an unknown authority; pass it as tls.ca (self-signed)";
  const hint = adviceFor(failed(new UnavailableError(text, { code: "UNAVAILABLE" })));
  assert.match(hint, /^https:\/\/a:2379: .*; name the CA certificate with --cacert \(self-signed\)\n$/);
});

test("if the connection is refused, the hint explains how to set another endpoint", () => {
  const down = new UnavailableError("a: nothing listens there; is the server running? (x)", { code: "UNAVAILABLE" });
  assert.match(adviceFor(failed(down)), /\(x\)\n.*--endpoints HOST:PORT .*\n$/);
});

test("hints about the destination cluster name the --dest- flags", () => {
  const text = "the member does not accept the certificate in tls.cert; pass it as tls.ca";
  const expected =
    "the member does not accept the certificate in --dest-cert; name the CA certificate with --dest-cacert";
  assert.equal(withFlagNames(text, "dest-"), expected);
});

test("with several failing members, each distinct cause is reported once", () => {
  const down = new UnavailableError("a: down", { code: "UNAVAILABLE" });
  const late = new UnavailableError("b: late", { code: "UNAVAILABLE" });
  assert.equal(adviceFor(failed(new AggregateError([down, late, down]))), "a: down\nb: late\n");
});

test("a server error is followed by a hint", () => {
  const cause = new RpcError(StatusCode.InvalidArgument, "etcdserver: user name is empty");
  assert.match(adviceFor(failed(new StoreError("", { code: "INVALID_ARGUMENT", cause }))), /--user NAME/);
});

test("omitting --rev is suggested only for commands that have the flag", () => {
  const cause = new RpcError(StatusCode.OutOfRange, "etcdserver: mvcc: required revision is a future revision");
  const error = failed(new StoreError("", { code: "OUT_OF_RANGE", cause }));
  assert.equal(adviceFor(error), "");
  const rev = { name: "rev", type: "int", default: "0", help: "" } as const;
  assert.match(hintFor(error, "quorate ctl get", [rev, ...GLOBAL_FLAGS]), /leave --rev out/);
});

test("a hint does not repeat the error message", () => {
  const missing = Object.assign(new Error("ENOENT: no such file or directory, open 'a'"), { syscall: "open" });
  assert.equal(adviceFor(failed(missing)), "");
  const cause = new StoreError("larger than max (2 vs. 1)", { code: "RESOURCE_EXHAUSTED" });
  const text = "rpc error: code = ResourceExhausted desc = larger than max (2 vs. 1)";
  assert.equal(adviceFor(new CommandError(text, { cause })), "");
});

test("the hint for an unsupported output format lists the supported ones", () => {
  const print = (format: string) => (): void =>
    new Printer(format, false, () => {}).print({ simple: () => [], json: String });
  const showsHints = (hint: string) => (error: Error) => adviceFor(error) === hint;
  assert.throws(print("xml"), showsHints("--write-out takes simple, fields, json, protobuf, table here\n"));
  assert.throws(print("table"), showsHints("--write-out takes simple, json here\n"));
});

test("invalid arguments point to the command's help, and a mistyped flag gets a suggestion", () => {
  for (const code of [EXIT.badArguments, EXIT.badFeature]) {
    assert.match(adviceFor(new CommandError("too many", { code })), /quorate ctl get --help/);
  }
  assert.equal(adviceFor(flagError("unknown flag: --endpont")), "did you mean --endpoints?\n");
  assert.equal(adviceFor(flagError("unknown flag: --frobnicate")), "");
  assert.equal(adviceFor(flagError("unknown flag: --http-addr")), "did you mean --endpoints?\n");
  assert.equal(adviceFor(flagError("unknown shorthand flag: 'e' in -endpoints")), "did you mean --endpoints?\n");
  assert.match(adviceFor(flagError("unknown shorthand flag: '1' in -1")), /: -- -1\n$/);
  assert.match(adviceFor(flagError('time: missing unit in duration "10"')), /: 10s\n$/);
});
