/** Lets the package `changes` write through the JSON API. */

import type { Contents, Store, TxnResponse, Version } from "@quorate/changes";
import { decimalOfId } from "../leases/lease-calls.ts";
import type { Member } from "../member/api-client.ts";
import { base64Of } from "../member/bytes.ts";
import { type JsonRecord, type KeyRecord, recordOf } from "./key-calls.ts";

interface JsonTxnAnswer {
  readonly header: { readonly revision: string };
  readonly succeeded?: boolean;
  readonly responses?: readonly { readonly response_range?: { readonly kvs?: readonly JsonRecord[] } }[];
}

/** Every error ends the writing, because the page shows it and the user decides whether to try again. */
export function storeOf(member: Member): Store {
  return {
    async txn(request) {
      const send = request.compare === undefined ? "call" : "write";
      return responseOf(await member[send]<JsonTxnAnswer>("/v3/kv/txn", jsonOf(request) as object));
    },
    failureOf: () => null,
  };
}

export function versionOf(record: KeyRecord): Version {
  return { ...record, ...contentsOf(record) };
}

export function contentsOf({ value, lease }: Pick<KeyRecord, "value" | "lease">): Contents {
  return { value, lease: lease === null ? 0n : BigInt(decimalOfId(lease)) };
}

/** The API also takes field names in camel case, and enums as numbers. */
function jsonOf(value: unknown): unknown {
  if (value instanceof Uint8Array) return base64Of(value);
  if (Array.isArray(value)) return value.map(jsonOf);
  if (typeof value === "bigint") return `${value}`;
  if (typeof value !== "object" || value === null) return value;

  return Object.fromEntries(Object.entries(value).map(([name, field]) => [name, jsonOf(field)]));
}

function responseOf({ header, succeeded = false, responses = [] }: JsonTxnAnswer): TxnResponse {
  return {
    header: { revision: Number(header.revision) },
    succeeded,
    responses: responses.map(({ response_range }) => ({
      responseRange: { kvs: (response_range?.kvs ?? []).map(recordOf).map(versionOf) },
    })),
  };
}
