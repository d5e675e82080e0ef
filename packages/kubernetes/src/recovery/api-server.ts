/** What a plan's execution needs of an API server. The command provides it through `kubectl proxy`. */
import { fieldOf } from "../decoding/values.ts";

export type Method = "GET" | "POST" | "PUT" | "PATCH" | "DELETE";

export interface ApiResponse {
  /** The HTTP status. */
  readonly code: number;
  /** The object, or for an error a Status. */
  readonly body: unknown;
  /** The values of the Warning headers. Default: none. */
  readonly warnings?: readonly string[];
}

export interface ApiServer {
  /** Sends one request. The body of a PATCH is a JSON merge patch. Rejects if the API server does not respond. */
  request(method: Method, path: string, body?: object): Promise<ApiResponse>;
}

export const NOT_FOUND = 404;
export const CONFLICT = 409;
export const TOO_MANY_REQUESTS = 429;

export function isSuccess({ code }: ApiResponse): boolean {
  return code >= 200 && code < 300;
}

/** Returns the API server's explanation of an error. */
export function messageOf({ code, body }: ApiResponse): string {
  const message = fieldOf(body, "message");
  return typeof message === "string" ? message : `the API server responded with status ${code}`;
}

/** Returns the paths of the fields that the API server has dropped from a write, because its schema lacks them. */
export function droppedFieldsOf({ warnings = [] }: ApiResponse): string[] {
  return warnings.flatMap((warning) => /^299 \S+ "unknown field \\"(.*)\\""$/.exec(warning)?.[1] ?? []);
}
