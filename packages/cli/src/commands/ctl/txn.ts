/**
 * `quorate ctl txn`: reads compares, success requests and failure requests from stdin, one per line. An empty line ends
 * each of the three lists.
 */
import { CompareResult, CompareTarget } from "@quorate/api";
import {
  type Compare,
  type Init,
  type RequestOp,
  ResponseHeader,
  ResponseOp,
  TxnResponse,
} from "@quorate/api/messages";
import { methods } from "@quorate/client/cluster";
import type { Command, Dialect } from "../../command/command.ts";
import { CommandError, EXIT, UsageError } from "../../command/errors.ts";
import { type FlagValues, flag } from "../../command/flags.ts";
import { messageJson, parseInt64, quoted, RawJson, saturated, valueJson } from "../../command/go-formatting.ts";
import { latin1Bytes, linesOf, quotedStart, readable, type Word, wordsOf } from "../../command/input-parsing.ts";
import type { Result } from "../../command/result-printer.ts";
import { runProgram } from "../../command/run.ts";
import { ctlDialect } from "../../session/ctl-dialect.ts";
import type { CtlCommand } from "../../session/session-command.ts";
import {
  del,
  deleteRequest,
  deleteResult,
  get,
  getRequest,
  getResult,
  put,
  putRequest,
  putResult,
  STANDALONE_FLAGS,
} from "./key-value.ts";

const DESCRIPTION = `Txn reads multiple etcd requests from standard input and applies them as a single atomic transaction.

A transaction consists of three components:
1) a list of conditions,
2) a list of requests to apply if all the conditions are true,
3) a list of requests to apply if any condition is false.

Example interactive stdin usage:

---
quorate ctl txn -i
# compares:
mod("key1") > "0"

# success requests (get, put, delete):
put key1 "overwrote-key1"

# failure requests (get, put, delete):
put key1 "created-key1"
put key2 "some extra key"
---

Refer to https://github.com/etcd-io/etcd/blob/main/etcdctl/README.md#txn-options.`;

export const txn: CtlCommand = {
  name: "txn",
  operands: "[options]",
  summary: "Txn processes all the requests in one transaction",
  description: DESCRIPTION,
  flags: [flag("interactive", "bool", "Input transaction in interactive mode", "", "i")],
  async run(session, operands) {
    if (operands.length > 0) throw new UsageError("txn command does not accept argument");
    const { io, values } = session;
    await session.connect();
    if (!values.isTrue("interactive")) session.notice("type the transaction; txn --interactive asks for its parts");
    const lines = linesOf(io.stdin);
    const ask = (what: string): void => {
      if (values.isTrue("interactive")) io.out(Buffer.from(`${what}\n`));
    };
    const request = (line: string): Promise<Init<RequestOp>> => requestOf(line, io.err);
    try {
      ask("compares:");
      const compare = await listOf<Init<Compare>>(lines, "compares", comparisonOf);
      ask("success requests (get, put, del):");
      const success = await listOf(lines, "success requests", request);
      ask("failure requests (get, put, del):");
      const failure = await listOf(lines, null, request);
      session.print(txnResult(await session.call(methods.txn, { compare, success, failure })));
    } finally {
      // Open input would keep the process alive.
      io.stdin.destroy();
    }
  },
};

type Lines = ReturnType<typeof linesOf>;

/**
 * Parses lines up to the next empty line. The last list, whose `name` is null, may also end at EOF, as in a file
 * without a trailing blank line. An earlier EOF is an error: the input may be truncated, and a partial transaction must
 * not be executed.
 */
async function listOf<T>(lines: Lines, name: string | null, read: (line: string) => T | Promise<T>): Promise<T[]> {
  const list: T[] = [];
  for (;;) {
    const line = (await lines.next()).value?.replace(/^[\t-\r ]+|[\t-\r ]+$/g, "");
    if (line === undefined && name !== null) {
      throw new CommandError(`EOF: an empty line has to end the ${name}, and there is none`, { code: EXIT.badInput });
    }
    if (line === undefined || line === "") return list;
    list.push(await read(line));
  }
}

/**
 * Parses a request line such as `put key "a value" --lease=1234`. It accepts the flags of the command of the same name.
 */
async function requestOf(line: string, err: (text: string) => void): Promise<Init<RequestOp>> {
  const words = wordsOf(line);
  if (words.length < 2)
    throw new CommandError(`invalid txn compare request: ${readable(line)}`, { code: EXIT.badInput });
  let request: Init<RequestOp> | null = null;
  const commands = REQUESTS.map(([{ name, operands = "", summary, flags = [] }, read]): Command => {
    const run = async (values: FlagValues, typed: readonly string[]): Promise<void> => {
      request = await read(values, typed.map(latin1Bytes), err);
    };
    return { name, operands, summary, flags, run };
  });
  const root = { name: "", summary: "", commands };
  const code = await runProgram({ root, path: "", dialect: REQUEST_DIALECT }, words, {
    stdout: err,
    stderr: err,
  });
  if (request !== null) return request;
  // The command has already printed why it rejected the arguments.
  if (code > EXIT.error) throw new CommandError("", { code });
  throw new CommandError(`invalid txn request: ${readable(line)}`, { code: EXIT.badInput });
}

type RequestOf = (values: FlagValues, words: readonly Word[], err: (text: string) => void) => Promise<Init<RequestOp>>;

const REQUESTS: readonly (readonly [CtlCommand, RequestOf])[] = [
  // Inside a transaction, `put` must have its value on the line, and cannot read it from stdin.
  [
    inTransaction(put),
    async (values, words) => ({ requestPut: await putRequest(values, words, async () => Buffer.alloc(0)) }),
  ],
  [inTransaction(get), async (values, words) => ({ requestRange: getRequest(values, words) })],
  [del, async (values, words, err) => ({ requestDeleteRange: await deleteRequest(values, words, err) })],
];

function inTransaction(command: CtlCommand): CtlCommand {
  return { ...command, flags: command.flags!.filter((each) => !STANDALONE_FLAGS.includes(each)) };
}

const PLAIN = ctlDialect({ program: "", globalFlags: [], showsHints: false });
/**
 * The dialect of request lines. If a line has invalid flags, it prints the command's usage but no error
 * message, because the error is reported once, for the whole line.
 */
const REQUEST_DIALECT: Dialect = {
  ...PLAIN,
  // Drop the last line, which mentions the `options` command: it does not exist inside a transaction.
  commandHelp: (...command) => PLAIN.commandHelp(...command).replace(/Use " options".*\n$/, ""),
  failure(error, place) {
    const { text, code } = PLAIN.failure(error, place);
    const isOfSyntax = error instanceof UsageError && error.isOfSyntax;
    return { text: isOfSyntax ? text.replace(`Error: ${error.message}\n`, "") : text, code };
  },
  unknownCommand: () => ({ text: "", code: EXIT.error }),
};

/** The operators of a compare line such as `mod("key") > "0"`. */
const RESULTS: ReadonlyMap<string, number> = new Map([
  ["=", CompareResult.EQUAL],
  ["!=", CompareResult.NOT_EQUAL],
  [">", CompareResult.GREATER],
  ["<", CompareResult.LESS],
]);

/**
 * Builds the target and value fields of a Compare message. Throws Error if a numeric target gets a value that is not a
 * number.
 */
type UnionOf = (value: string) => Init<Compare>;
const TARGETS: readonly (readonly [names: readonly string[], UnionOf])[] = [
  [["ver", "version"], (value) => ({ target: CompareTarget.VERSION, version: integerOf(value) })],
  [["c", "create"], (value) => ({ target: CompareTarget.CREATE, createRevision: integerOf(value) })],
  [["m", "mod"], (value) => ({ target: CompareTarget.MOD, modRevision: integerOf(value) })],
  [["val", "value"], (value) => ({ target: CompareTarget.VALUE, value: latin1Bytes(value) })],
  // etcdctl accepts the target "lease" and then crashes. Lease IDs are hexadecimal.
  [["lease"], (value) => ({ target: CompareTarget.LEASE, lease: parseInt64(value, 16) })],
];

/** Parses a compare line. `line` is Latin-1, one character per byte. Throws CommandError. */
export function comparisonOf(line: string): Init<Compare> {
  const parenthesis = line.indexOf("(");
  const shown = readable(line);
  if (parenthesis < 0) throw badInput(`malformed comparison: ${shown}`);
  const target = line.slice(0, parenthesis);
  const { key, operator, value } = partsOf(line.slice(parenthesis + 1));
  if (value === null) {
    const [name, got] = [readable(target), quoted(latin1Bytes(key))];
    throw badInput(`malformed comparison: ${shown}; got ${name}(${got}) ${readable(operator)} ""`);
  }
  const unionOf = TARGETS.find(([names]) => names.includes(target))?.[1];
  if (unionOf === undefined) throw badInput(`malformed comparison: ${shown} (unknown target ${readable(target)})`);
  let union: Init<Compare>;
  try {
    union = unionOf(value);
  } catch {
    throw badInput(`invalid txn compare request: ${shown}`);
  }
  const result = RESULTS.get(operator);
  if (result === undefined) throw badInput(`malformed comparison: ${shown} (unknown operator ${readable(operator)})`);
  return { ...union, result, key: latin1Bytes(key) };
}

/** Parses as much as possible of `"key") = "value"`. The value is null if it, or anything before it, is malformed. */
function partsOf(text: string): { readonly key: string; readonly operator: string; readonly value: string | null } {
  const key = quotedStart(text.trimStart());
  if (key === null) return { key: "", operator: "", value: null };
  const operator = /^\)[\t ]+([^\t ]+)/.exec(key.rest);
  if (operator === null) return { key: key.text, operator: "", value: null };
  const rest = key.rest.slice(operator[0].length);
  const value = quotedStart(rest.trimStart());
  return { key: key.text, operator: operator[1]!, value: value?.text ?? null };
}

function integerOf(text: string): number {
  return saturated(parseInt64(text, 10));
}

function badInput(message: string): CommandError {
  return new CommandError(message, { code: EXIT.badInput });
}

function txnResult(response: TxnResponse): Result {
  const { header, succeeded, responses } = response;
  const parts = responses.map(partResult);
  return {
    simple: (printer) => [
      succeeded ? "SUCCESS\n" : "FAILURE\n",
      ...parts.flatMap((part) => ["\n", ...(part?.simple(printer) ?? [])]),
    ],
    fields: (printer) =>
      `${printer.headerFields(header)}"Succeeded" : ${succeeded}\n${parts.map((part) => part?.fields?.(printer) ?? "").join("")}`,
    json: () => txnJson(response),
    protobuf: () => TxnResponse.encode(response as never),
  };
}

function partResult({ responseRange, responsePut, responseDeleteRange }: ResponseOp): Result | null {
  if (responseRange !== undefined) return getResult(responseRange);
  if (responsePut !== undefined) return putResult(responsePut);
  return responseDeleteRange === undefined ? null : deleteResult(responseDeleteRange);
}

/** Formats a transaction response as JSON. Go wraps each `oneof` member in an extra object. */
function txnJson({ header, succeeded, responses }: TxnResponse): string {
  const jsonOf = (each: ResponseOp): object =>
    each.responseTxn === undefined
      ? new RawJson(messageJson(ResponseOp, each))
      : { response_txn: new RawJson(txnJson(each.responseTxn)) };
  return valueJson({
    header: header === undefined ? undefined : new RawJson(messageJson(ResponseHeader, header)),
    succeeded: succeeded || undefined,
    responses: responses.length === 0 ? undefined : responses.map((each) => ({ Response: jsonOf(each) })),
  });
}
