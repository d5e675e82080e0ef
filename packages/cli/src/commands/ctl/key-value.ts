/** `quorate ctl get`, `put`, `del` and `compaction`. */

import { oneWriteLeaseId, SortOrder, SortTarget } from "@quorate/api";
import {
  type DeleteRangeRequest,
  DeleteRangeResponse,
  type Init,
  type PutRequest,
  PutResponse,
  type RangeRequest,
  RangeResponse,
  RangeStreamResponse,
} from "@quorate/api/messages";
import { UnknownOutcomeError } from "@quorate/client";
import { type Cluster, methods } from "@quorate/client/cluster";
import { checkMemory } from "@quorate/host/system/memory-check";
import { parseDurationMs } from "@quorate/platform";
import { CommandError, EXIT, UsageError } from "../../command/errors.ts";
import type { Flag } from "../../command/flags.ts";
import { type FlagValues, flag } from "../../command/flags.ts";
import { parseInt64, quoted, saturated } from "../../command/go-formatting.ts";
import { bytesOf, type KeyRange, rangeOfPrefix, type Word } from "../../command/input-parsing.ts";
import { messageResult, type Result } from "../../command/result-printer.ts";
import { ENCRYPTION_FLAG } from "../../object-decoding/object-flags.ts";
import type { Session } from "../../session/session.ts";
import { atFitMember, type CtlCommand, errorKindOf, failureOf, onlyOperand } from "../../session/session-command.ts";
import { leaseIdOf } from "./lease.ts";
import { deletePiecesOf, PAGED_DELETE_RANGE } from "./paged-deletion.ts";
import { batchesIn, encodePage, isWholeRange, type PagedRange, piecesOf, readInPages } from "./paged-range.ts";
import { requireMemoryForKeys } from "./previous-values.ts";
import { BOUND_FLAGS, boundOf, isLinearizable, revisionWithin } from "./staleness-flags.ts";

const FILE_FLAGS: readonly Flag[] = [
  flag("from", "string", "Read this snapshot or backup file instead of a cluster"),
  flag("identity", "strings", "Files with the age private keys that decrypt the file of --from"),
  ENCRYPTION_FLAG,
].map((each) => ({ ...each, isAdded: true }));

const RAW_FLAG: Flag = {
  ...flag("raw", "bool", "Write only the exact bytes of one key's value, and fail if there is no such key"),
  isAdded: true,
};

const TTL_FLAG: Flag = {
  ...flag("ttl", "string", "delete the key after this time, such as 30 (seconds) or 5m, by attaching a new lease"),
  isAdded: true,
};

/** The flags that `get` and `put` lack inside a transaction. */
export const STANDALONE_FLAGS: readonly Flag[] = [...FILE_FLAGS, RAW_FLAG, TTL_FLAG];

export const get: CtlCommand = {
  name: "get",
  writesYaml: true,
  operands: "[options] <key> [range_end]",
  summary: "Gets the key or a range of keys",
  flags: [
    { ...flag("consistency", "string", "Linearizable(l) or Serializable(s)", "l"), choices: ["l", "s"] },
    {
      ...flag("order", "string", "Order of results; ASCEND or DESCEND (ASCEND by default)"),
      choices: ["ASCEND", "DESCEND"],
    },
    {
      ...flag("sort-by", "string", "Sort target; CREATE, KEY, MODIFY, VALUE, or VERSION"),
      choices: ["CREATE", "KEY", "MODIFY", "VALUE", "VERSION"],
    },
    flag("limit", "int", "Maximum number of results", "0"),
    flag("prefix", "bool", "Get keys with matching prefix"),
    flag("from-key", "bool", "Get keys that are greater than or equal to the given key using byte compare"),
    flag("rev", "int", "Specify the kv revision", "0"),
    flag("keys-only", "bool", "Get only the keys"),
    flag("count-only", "bool", "Get only the count"),
    flag("print-value-only", "bool", 'Only write values when using the "simple" output format'),
    flag("min-create-rev", "int", "Minimum create revision", "0"),
    flag("max-create-rev", "int", "Maximum create revision", "0"),
    flag("min-mod-rev", "int", "Minimum modification revision", "0"),
    flag("max-mod-rev", "int", "Maximum modification revision", "0"),
    flag("stream", "bool", "Use the RangeStream RPC"),
    ...BOUND_FLAGS,
    ...FILE_FLAGS,
    RAW_FLAG,
  ],
  async run(session, operands) {
    const { values } = session;
    const request = getRequest(values, operands);
    if (values.isSet("identity") && !values.isSet("from")) throw new UsageError("--identity is only for --from");
    if (values.isTrue("raw")) checkRawArguments(values, operands);

    const read = values.isSet("from") ? rangeOfFile : rangeOfCluster;
    const response = await read(session, request).catch(async (error: unknown) => {
      if (errorKindOf(error) !== "Compacted") throw error;

      const advice = await session.io.compactedAdvice?.(session, values, operands.map(String));
      throw advice ? new CommandError(`${failureOf(error).message}\n${advice}`) : error;
    });
    const isYaml = session.printer.format === "yaml";
    if (values.isSet(ENCRYPTION_FLAG.name) && !isYaml) {
      throw new UsageError(`--${ENCRYPTION_FLAG.name} is only for \`--write-out=yaml\``);
    }
    if (values.isTrue("count-only") && session.printer.format !== "fields") {
      throw new UsageError("--count-only is only for `--write-out=fields`");
    }
    if (values.isTrue("raw")) return printRawValue(session, response, operands[0]!);
    if (values.isTrue("print-value-only")) {
      if (session.printer.format !== "simple")
        throw new UsageError("print-value-only is only for `--write-out=simple`");
      session.printer.isValueOnly = true;
    }
    await printRange(session, values, response);
    if (response.count === 0 && !values.isTrue("count-only")) session.notice(nothingAt(values, operands));
  },
};

async function printRange({ io, printer }: Session, values: FlagValues, range: PagedRange): Promise<void> {
  const batches = batchesIn(range);
  if (printer.format === "yaml") return io.printYaml!(values, batches, io.out);

  // The printer rejects this format, and names the others.
  if (printer.format === "table") return printer.print(getResult(range));

  for (const piece of piecesOf(range, batches, printer)) io.out(typeof piece === "string" ? Buffer.from(piece) : piece);
}

/** `values` are the typed flags alone, so --raw overrides an output format that comes from the environment. */
function checkRawArguments(values: FlagValues, operands: readonly Word[]): void {
  for (const other of ["prefix", "from-key", "keys-only", "count-only", "hex"]) rejectBoth(values, "raw", other);
  if (operands.length > 1) throw new UsageError("--raw takes one key, not a range");
  if (values.text("write-out") !== "simple") throw new UsageError("--raw is only for `--write-out=simple`");
}

function printRawValue({ io }: Session, { kvs: [found] }: RangeResponse, key: Word): void {
  if (found === undefined) throw new CommandError(`there is no key ${quoted(bytesOf(key))}`);
  io.out(found.value);
}

async function rangeOfCluster(session: Session, request: ReturnType<typeof getRequest>): Promise<PagedRange> {
  const { values } = session;
  const bound = boundOf(values);
  if (bound !== undefined && !values.isSet("consistency")) request.serializable = true;
  const isPinned = bound !== undefined && values.isTrue("stream");
  const within = isPinned ? await revisionWithin(session, bound, request.key!) : 0;
  if (!values.isTrue("stream")) {
    // Elsewhere, `get` sends the one request that etcdctl sends.
    const mustSaveMemory =
      bound === undefined && isWholeRange(request) && session.io.memory?.isInMemberContainer === true;
    if (mustSaveMemory) return readInPages(await session.connect(), request);

    return session.call(methods.range, request, { isSerializable: request.serializable, bound });
  }

  const cluster = await session.connect();
  const revision = request.revision || (request.serializable ? within : 0);
  return atFitMember(cluster, () => streamed(cluster, { ...request, revision }));
}

function rangeOfFile(session: Session, request: Init<RangeRequest>): Promise<RangeResponse> {
  const { values } = session;
  if (values.text("from") === "") throw new UsageError("--from is empty");
  const needsMember = get.flags!.find(({ name }) => /^(min-|max-|order$|sort-by$)/.test(name) && values.isSet(name));
  if (needsMember !== undefined) throw new UsageError(`--${needsMember.name} does not work with --from`);
  session.workOffline();
  return session.io.rangeOfSnapshot!(values, request);
}

function nothingAt(values: FlagValues, [key, end]: readonly Word[]): string {
  if (values.isTrue("prefix")) return `no key begins with "${key}"`;
  if (values.isTrue("from-key") || end !== undefined) return "there are no keys in this range";
  return `there is no key "${key}"; --prefix finds keys that begin with it`;
}

const ORDERS: Readonly<Record<string, number>> = {
  "": SortOrder.NONE,
  ASCEND: SortOrder.ASCEND,
  DESCEND: SortOrder.DESCEND,
};
const TARGETS: Readonly<Record<string, number>> = {
  "": SortTarget.KEY,
  KEY: SortTarget.KEY,
  CREATE: SortTarget.CREATE,
  MODIFY: SortTarget.MOD,
  VALUE: SortTarget.VALUE,
  VERSION: SortTarget.VERSION,
};

/** Builds the request for the arguments of `get`. Also used by `txn`. Throws CommandError. */
export function getRequest(
  values: FlagValues,
  operands: readonly Word[],
): Init<RangeRequest> & { serializable: boolean } {
  if (operands.length === 0) {
    throw new UsageError("get command needs one argument as key and an optional argument as range_end");
  }
  rejectBoth(values, "prefix", "from-key");
  rejectBoth(values, "keys-only", "count-only");
  const serializable = !isLinearizable(values);
  const whole = (name: string): number => saturated(values.integer(name));
  const range = rangeOf(values, operands);
  const sortOrder = ORDERS[values.text("order").toUpperCase()];
  if (sortOrder === undefined)
    throw new CommandError(`bad sort order ${values.text("order")}`, { code: EXIT.badFeature });
  const sortTarget = TARGETS[values.text("sort-by").toUpperCase()];
  if (sortTarget === undefined)
    throw new CommandError(`bad sort target ${values.text("sort-by")}`, { code: EXIT.badFeature });
  for (const [minimum, maximum, name] of [
    ["min-create-rev", "max-create-rev", "CreateRev"],
    ["min-mod-rev", "max-mod-rev", "ModRev"],
  ] as const) {
    const [least, most] = [whole(minimum), whole(maximum)];
    if (most > 0 && least > most) {
      throw new CommandError(`getMin${name}(=${least}) > getMax${name}(=${most})`, { code: EXIT.badFeature });
    }
  }
  // Like etcd's Go client, omit the sort options for ascending key order, which is the store's natural order.
  const isSorted = sortTarget !== SortTarget.KEY || sortOrder !== SortOrder.ASCEND;
  return {
    ...range,
    limit: whole("limit"),
    revision: Math.max(0, whole("rev")),
    sortTarget,
    sortOrder: isSorted ? sortOrder : SortOrder.NONE,
    serializable,
    keysOnly: values.isTrue("keys-only"),
    countOnly: values.isTrue("count-only"),
    minCreateRevision: Math.max(0, whole("min-create-rev")),
    maxCreateRevision: Math.max(0, whole("max-create-rev")),
    minModRevision: Math.max(0, whole("min-mod-rev")),
    maxModRevision: Math.max(0, whole("max-mod-rev")),
  };
}

/** Runs a RangeStream call and collects its chunks. */
function streamed(cluster: Cluster, request: Init<RangeRequest>): Promise<PagedRange> {
  return new Promise((resolve, reject) => {
    let kvs: RangeResponse["kvs"] = [];
    const laterPages: Uint8Array[] = [];
    let last: RangeResponse | undefined;
    const stream = cluster.stream(methods.rangeStream, {
      message(buffer, start, end) {
        const { rangeResponse } = RangeStreamResponse.decode(buffer, start, end);
        const page = rangeResponse?.kvs ?? [];
        if (kvs.length === 0) kvs = page;
        else laterPages.push(encodePage(page));

        last = rangeResponse ?? last;
      },
      ended(error) {
        if (error === null) resolve({ header: undefined, more: false, count: 0, ...last, kvs, laterPages });
        else reject(error);
      },
    });
    stream.send(request);
    stream.halfClose();
  });
}

const DESCRIPTION = `
Puts the given key into the store.

When <value> begins with '-', <value> is interpreted as a flag.
Insert '--' for workaround:

$ put <key> -- <value>
$ put -- <key> <value>

If <value> isn't given as a command line argument and '--ignore-value' is not specified,
this command tries to read the value from standard input.

If <lease> isn't given as a command line argument and '--ignore-lease' is not specified,
this command tries to read the value from standard input.

For example,
$ cat file | put <key>
will store the content of the file to <key>.`;

export const put: CtlCommand = {
  name: "put",
  operands: "[options] <key> <value> (<value> can also be given from stdin)",
  summary: "Puts the given key into the store",
  description: DESCRIPTION,
  flags: [
    flag("lease", "string", "lease ID (in hexadecimal) to attach to the key", "0"),
    flag("prev-kv", "bool", "return the previous key-value pair before modification"),
    flag("ignore-value", "bool", "updates the key using its current value"),
    flag("ignore-lease", "bool", "updates the key using its current lease"),
    TTL_FLAG,
  ],
  async run(session, operands) {
    const { stdin } = session.io;
    const ttlSeconds = ttlSecondsOf(session.values);
    const request = await putRequest(session.values, operands, () => {
      session.notice("type the value and end it with Ctrl-D, or use put KEY VALUE");
      return process.getBuiltinModule("node:stream/consumers").buffer(stdin);
    });

    const written = ttlSeconds === null ? session.call(methods.put, request) : putWithTtl(session, request, ttlSeconds);
    session.print(putResult(await written));

    const [, value, ...more] = operands;
    if (more.length > 0) session.notice(`the value is "${value}" alone: several words need quotes around them`);
  },
};

/** Returns --ttl, rounded up to the whole seconds of a lease, or null if it is not given. Throws CommandError. */
function ttlSecondsOf(values: FlagValues): number | null {
  if (!values.isSet("ttl")) return null;
  if (values.isSet("lease") || values.isTrue("ignore-lease")) {
    throw new UsageError("--ttl creates a lease, so it does not go with --lease or --ignore-lease");
  }

  const text = values.text("ttl");
  const ttlMs = parseDurationMs(/^[\d.]+$/.test(text) ? `${text}s` : text);
  if (ttlMs === null || ttlMs <= 0) {
    throw new UsageError(`--ttl takes a positive time, such as 30 (seconds), 5m or 24h, not ${quoted(text)}`);
  }
  return Math.ceil(ttlMs / 1000);
}

async function putWithTtl(session: Session, request: Init<PutRequest>, ttlSeconds: number): Promise<PutResponse> {
  const ID = await grantForOneWrite(session, ttlSeconds);
  try {
    return await session.call(methods.put, { ...request, lease: ID });
  } catch (error) {
    // Revoking the lease of an applied put would delete the key. A lease that is not revoked expires by itself.
    const mayBeApplied = error instanceof UnknownOutcomeError || errorKindOf(error) === "NoSpace";
    const wasRefused = errorKindOf(error) !== undefined && !mayBeApplied;
    if (wasRefused) await session.call(methods.leaseRevoke, { ID }).catch(() => {});
    throw error;
  }
}

async function grantForOneWrite(session: Session, ttlSeconds: number): Promise<bigint> {
  for (;;) {
    const ID = oneWriteLeaseId(Math.floor(Math.random() * 2 ** 32));
    try {
      await session.call(methods.leaseGrant, { ID, TTL: ttlSeconds });
      return ID;
    } catch (error) {
      if (errorKindOf(error) !== "LeaseExists") throw error;
    }
  }
}

const NEEDS = "put command needs 1 argument and input from stdin or 2 arguments";

/**
 * Builds the request for the arguments of `put`. Also used by `txn`. If no argument has the value, `input` supplies it.
 */
export async function putRequest(
  values: FlagValues,
  [key, value, ...more]: readonly Word[],
  input: () => Promise<Uint8Array>,
): Promise<Init<PutRequest>> {
  const ignoreValue = values.isTrue("ignore-value");
  if (key === undefined) throw new UsageError(NEEDS);
  if (ignoreValue && (value !== undefined || more.length > 0)) {
    throw new UsageError("put command needs only 1 argument when 'ignore-value' is set");
  }
  const stored = ignoreValue ? undefined : value === undefined ? await input() : bytesOf(value);
  if (value === undefined && stored?.length === 0) throw new UsageError(NEEDS);
  return {
    key: bytesOf(key),
    value: stored,
    lease: leaseIdOf(values.text("lease")),
    prevKv: values.isTrue("prev-kv"),
    ignoreValue,
    ignoreLease: values.isTrue("ignore-lease"),
  };
}

/** The delay before deleting a range that may be unintended, so that the user can press Ctrl-C. */
const GRACE_MS = 2000;

export const del: CtlCommand = {
  name: "del",
  operands: "[options] <key> [range_end]",
  summary: "Removes the specified key or range of keys [key, range_end)",
  flags: [
    flag("prefix", "bool", "delete keys with matching prefix"),
    flag("prev-kv", "bool", "return deleted key-value pairs"),
    flag("from-key", "bool", "delete keys that are greater than or equal to the given key using byte compare"),
    flag("range", "bool", "delete range of keys"),
  ],
  async run(session, operands) {
    const request = await deleteRequest(session.values, operands, session.io.err);
    const cluster = await session.connect();
    const { io, printer } = session;

    const returnsRange = request.prevKv === true && request.rangeEnd!.length > 0;
    if (returnsRange && io.memory?.isInMemberContainer) await requireMemoryForKeys(cluster, request, io.memory);

    // The response may be the only copy of the deleted keys.
    if (returnsRange) io.memory?.beginLastSteps();
    const response = await session.call(PAGED_DELETE_RANGE, request);
    // The printer rejects this format, and names the others.
    if (printer.format === "table") return printer.print(deleteResult(response));

    for (const piece of deletePiecesOf(response, printer)) {
      checkMemory();
      io.out(typeof piece === "string" ? Buffer.from(piece) : piece);
    }
  },
};

/**
 * Builds the request for the arguments of `del`. Also used by `txn`. Prints a warning and waits if a range is to be
 * deleted without --range. Rejects with CommandError.
 */
export async function deleteRequest(
  values: FlagValues,
  operands: readonly Word[],
  err: (text: string) => void,
): Promise<Init<DeleteRangeRequest>> {
  if (operands.length === 0 || operands.length > 2) {
    throw new UsageError("del command needs one argument as key and an optional argument as range_end");
  }
  rejectBoth(values, "prefix", "from-key");
  const request = { ...rangeOf(values, operands), prevKv: values.isTrue("prev-kv") };
  const [first, end] = operands;
  if (end === undefined || values.isTrue("range")) return request;
  err(
    `Warning: Keys between ${quoted(first!)} and ${quoted(end)} will be deleted. Please interrupt the command within next 2 seconds to cancel. You can provide \`--range\` flag to avoid the delay.\n`,
  );
  return new Promise((resolve) => setTimeout(resolve, GRACE_MS, request));
}

export const compaction: CtlCommand = {
  name: "compaction",
  operands: "[options] <revision>",
  summary: "Compacts the event history in etcd",
  flags: [flag("physical", "bool", "'true' to wait for compaction to physically remove all old revisions")],
  async run(session, operands) {
    const text = onlyOperand(operands, "compaction command needs 1 argument");
    const revision = saturated(parseInt64(text, 10, (problem) => new CommandError(problem)));
    await session.call(methods.compact, { revision, physical: session.values.isTrue("physical") });
    session.printLine(`compacted revision ${revision}`);
  },
};

const ZERO = Buffer.from([0]);
const NOTHING = Buffer.alloc(0);

/**
 * Returns the key range for `get` and `del`. Throws CommandError if the flags contradict each other or the arguments.
 */
export function rangeOf(values: FlagValues, [first = "", end]: readonly Word[]): KeyRange {
  const [isPrefix, isFromKey] = [values.isTrue("prefix"), values.isTrue("from-key")];
  if (end !== undefined && (isPrefix || isFromKey)) {
    throw new UsageError("too many arguments, only accept one argument when `--prefix` or `--from-key` is set");
  }
  const key = bytesOf(first);
  if (isFromKey) return { key: key.length === 0 ? ZERO : key, rangeEnd: ZERO };
  if (isPrefix) return rangeOfPrefix(key);
  return { key, rangeEnd: end === undefined ? NOTHING : bytesOf(end) };
}

function rejectBoth(values: FlagValues, one: string, other: string): void {
  if (!values.isTrue(one) || !values.isTrue(other)) return;
  throw new UsageError(`\`--${one}\` and \`--${other}\` cannot be set at the same time, choose one`);
}

export function getResult(response: RangeResponse): Result {
  return messageResult(RangeResponse, response, {
    simple: (printer) => response.kvs.flatMap((kv) => printer.keyValue(kv)),
    fields: (printer) => {
      const kvs = response.kvs.map((kv) => printer.keyValueFields("", kv)).join("");
      return `${printer.headerFields(response.header)}${kvs}"More" : ${response.more}\n"Count" : ${response.count}\n`;
    },
  });
}

export function putResult(response: PutResponse): Result {
  const { prevKv } = response;
  return messageResult(PutResponse, response, {
    simple: (printer) => ["OK\n", ...(prevKv === undefined ? [] : printer.keyValue(prevKv))],
    fields: (printer) =>
      printer.headerFields(response.header) + (prevKv === undefined ? "" : printer.keyValueFields("Prev", prevKv)),
  });
}

export function deleteResult(response: DeleteRangeResponse): Result {
  const { prevKvs } = response;
  return messageResult(DeleteRangeResponse, response, {
    simple: (printer) => [`${response.deleted}\n`, ...prevKvs.flatMap((kv) => printer.keyValue(kv))],
    fields: (printer) => {
      const kvs = prevKvs.map((kv) => printer.keyValueFields("Prev", kv)).join("");
      return `${printer.headerFields(response.header)}"Deleted" : ${response.deleted}\n${kvs}`;
    },
  });
}
