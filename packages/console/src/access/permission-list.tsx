/** Displays a list of permissions: key ranges and their access types. */

import type { LimitName } from "@quorate/api/role-settings";
import { sizeText } from "@quorate/platform/formats";
import type { ComponentChildren } from "preact";
import { countText } from "../components/number-format.ts";
import type { KeyRange } from "../member/bytes.ts";
import { describe, type Permission, settingOf } from "./permissions.ts";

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
          <span>{settingText(permission) ?? <RangeText range={permission} />}</span>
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

const LIMIT_TEXTS: Readonly<Record<LimitName, (max: number) => string>> = {
  storage: (max) => `${sizeText(max)} of storage, in the keys that the role may write`,
  requests: (max) => `${countText(max)} requests a second, for each user at each member`,
  watches: (max) => `${countText(max)} watches, for each user at each member`,
  leases: (max) => `${countText(max)} leases for each user`,
};

/** Describes the limit, or the permission to observe, that a permission stands for; null for a permission on keys. */
export function settingText(permission: Permission): string | null {
  const setting = settingOf(permission);
  if (setting === null) return null;
  if (setting.kind === "limit") return LIMIT_TEXTS[setting.name](setting.max);
  return "the cluster's status, load, space, backups and authors, but no values";
}

export function accessText(permission: Permission): string {
  const setting = settingOf(permission);
  if (setting !== null) return setting.kind;

  const { canRead, canWrite } = permission;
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
