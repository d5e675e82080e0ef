/** Displays a list of permissions: key ranges and their access types. */

import type { ComponentChildren } from "preact";
import { countText } from "../components/number-format.ts";
import type { KeyRange } from "../member/bytes.ts";
import { describe, type Permission } from "./permissions.ts";

interface PermissionListProps {
  readonly permissions: readonly Permission[];
  /** The maximum number of permissions shown. For any further permissions, only their number is shown. */
  readonly limit: number;
  /** Renders a control after each permission. */
  readonly action?: (permission: Permission) => ComponentChildren;
}

export function PermissionList({ permissions, limit, action }: PermissionListProps) {
  return (
    <ul class="permissions">
      {permissions.slice(0, limit).map((permission) => (
        <li key={`${permission.key.join()};${permission.end.join()}`}>
          <span class={`badge ${permission.canWrite ? "accent" : ""}`}>{accessText(permission)}</span>
          <span>
            <RangeText range={permission} />
          </span>
          {action?.(permission)}
        </li>
      ))}
      {permissions.length > limit && (
        <li>
          <span class="faint">and {countText(permissions.length - limit)} more</span>
        </li>
      )}
    </ul>
  );
}

export function accessText({ canRead, canWrite }: Permission): string {
  return canRead && canWrite ? "read and write" : canWrite ? "write" : "read";
}

/** Displays a key range in readable form, such as `/app/…` for the prefix /app/. */
export function RangeText({ range }: { range: KeyRange }) {
  const described = describe(range);
  switch (described.kind) {
    case "all":
      return <>every key</>;
    case "key":
      return <bdi class="mono">{described.text}</bdi>;
    case "prefix":
      return (
        <span class="mono">
          <bdi>{described.text}</bdi>…
        </span>
      );
    case "from":
      return (
        <>
          <bdi class="mono">{described.text}</bdi> and all keys after it
        </>
      );
    case "range":
      return (
        <>
          from <bdi class="mono">{described.text}</bdi> up to, but without, <bdi class="mono">{described.end}</bdi>
        </>
      );
    default:
      return described satisfies never;
  }
}
