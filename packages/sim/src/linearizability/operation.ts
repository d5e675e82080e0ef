/**
 * One client call and its response, in the format that the checkers in this directory read. The simulator and the fault
 * tests record these operations.
 *
 * Times may be any increasing numbers: milliseconds, ticks or a counter. Only their order matters, and operations whose
 * intervals touch count as concurrent. An operation that definitely had no effect is omitted from the history.
 */

/** One call of one client. */
export interface Operation {
  /** The client's number, shown in explanations only. */
  readonly client: number;
  readonly call: number;
  /**
   * The time at which the response arrived, or null if the client never learned the outcome, as after a timeout. In
   * that case the operation may take effect at any time after the call, or never.
   */
  readonly return: number | null;
  readonly input: KvInput;
  /** The response. Null if and only if `return` is null. */
  readonly output: KvOutput | null;
}

/** A request on a single key. The caller chooses how keys and values are encoded as strings. */
export type KvInput =
  | { readonly kind: "get"; readonly key: string }
  | { readonly kind: "put"; readonly key: string; readonly value: string }
  | { readonly kind: "delete"; readonly key: string }
  /** If `compare` holds, puts `write`, or deletes the key if `write` is null. Otherwise gets the key. */
  | { readonly kind: "txn"; readonly key: string; readonly compare: Compare; readonly write: string | null };

/** An equality comparison with etcd's semantics: an absent key has mod revision 0 and equals no value. */
export type Compare =
  { readonly target: "mod"; readonly modRevision: number } | { readonly target: "value"; readonly value: string };

/** A response. `revision` is always the revision in the response header. */
export type KvOutput =
  | { readonly kind: "get"; readonly revision: number; readonly found: Found | null }
  | { readonly kind: "put"; readonly revision: number }
  | { readonly kind: "delete"; readonly revision: number; readonly deleted: number }
  | {
      readonly kind: "txn";
      readonly revision: number;
      readonly succeeded: boolean;
      /** The key as read by the transaction's failure branch. Null if the comparison held or the key is absent. */
      readonly found: Found | null;
    };

/** An existing key, as returned by a read. */
export interface Found {
  readonly value: string;
  readonly modRevision: number;
}

/** True if the response shows that the operation changed the store, at the response's revision. */
export function changedStore({ input, output }: Operation): boolean {
  if (output === null) return false;
  switch (output.kind) {
    case "get":
      return false;
    case "put":
      return true;
    case "delete":
      return output.deleted > 0;
    case "txn":
      return output.succeeded && input.kind === "txn" && !deletesWhatIsAbsent(input);
  }
}

/**
 * True if the transaction deletes the key only on the condition that the key is absent, and so never changes anything.
 */
export function deletesWhatIsAbsent(input: KvInput & { readonly kind: "txn" }): boolean {
  return input.write === null && input.compare.target === "mod" && input.compare.modRevision === 0;
}

/** Returns the value that `input` writes. Returns null if `input` deletes the key or only reads it. */
export function valueWritten(input: KvInput): string | null {
  switch (input.kind) {
    case "put":
      return input.value;
    case "txn":
      return input.write;
    case "get":
    case "delete":
      return null;
  }
}

/** Formats an operation as one line: client, time interval, request and response. */
export function describeOperation({ client, call, return: returned, input, output }: Operation): string {
  const answer = output === null ? "outcome unknown" : describeOutput(output);
  return `client ${client} [${call}, ${returned ?? "?"}] ${describeInput(input)} -> ${answer}`;
}

function describeInput(input: KvInput): string {
  switch (input.kind) {
    case "get":
    case "delete":
      return `${input.kind} ${input.key}`;
    case "put":
      return `put ${input.key} = ${input.value}`;
    case "txn": {
      const { compare } = input;
      const condition =
        compare.target === "mod" ? `mod(${input.key}) = ${compare.modRevision}` : `${input.key} = ${compare.value}`;
      return `if ${condition} then ${input.write === null ? `delete ${input.key}` : `put ${input.key} = ${input.write}`}`;
    }
  }
}

function describeOutput(output: KvOutput): string {
  const at = `at ${output.revision}`;
  switch (output.kind) {
    case "get":
      return `${describeFound(output.found)} ${at}`;
    case "put":
      return `done ${at}`;
    case "delete":
      return `${output.deleted} deleted ${at}`;
    case "txn":
      return output.succeeded ? `succeeded ${at}` : `not so, ${describeFound(output.found)} ${at}`;
  }
}

export function describeFound(found: Found | null): string {
  return found === null ? "absent" : `${found.value} (mod ${found.modRevision})`;
}
