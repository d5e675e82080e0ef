/** The "Users and roles" page: users, their roles, and each role's permissions. */

import { SUSPENDED_ROLE } from "@quorate/api/role-settings";
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { Button, Link } from "../components/controls.tsx";
import { Card, usePagination } from "../components/lists.tsx";
import { Empty, ErrorNotice, Notice } from "../components/notice.tsx";
import { isDenied, type Member } from "../member/api-client.ts";
import { shownText } from "../member/bytes.ts";
import { useLive, useSession } from "../page-hooks.ts";
import { goTo, hrefOf, type PageProps } from "../routing.ts";
import { isAuthenticationOn, listRoles, listUsers, readRole, readUser } from "./access-calls.ts";
import { AuthenticationCard } from "./authentication.tsx";
import { PermissionList } from "./permission-list.tsx";
import { NewRole, RoleView } from "./roles.tsx";
import { NewUser, UserAccess, UserView } from "./users.tsx";
import "./access.css";

/** The polling interval is long because each poll adds entries to the Raft log. */
const EVERY_MS = 10_000;
const DETAILS_EVERY_MS = 30_000;
const PAGE_SIZE = 20;
const ROLES_SHOWN = 8;
const PERMISSIONS_SHOWN = 4;

export function AccessPage({ place }: PageProps) {
  const [, kind, name = ""] = /^(user|role)\/(.+)$/s.exec(place) ?? [];
  if (kind === "user") return <UserView key={name} name={name} />;
  if (kind === "role") return <RoleView key={name} name={name} />;
  return <UsersAndRoles />;
}

function UsersAndRoles() {
  const authentication = useLive(isAuthenticationOn, EVERY_MS);
  const names = useLive(async (member, signal) => {
    const [users, roles] = await Promise.all([listUsers(member, signal), listRoles(member, signal)]);
    return { users, roles };
  }, EVERY_MS);
  const [added, setAdded] = useState<Kind | null>(null);
  const close = (name: string | null): void => {
    setAdded(null);
    if (name !== null) goTo("access", `${added}/${name}`);
  };
  const changed = (): void => {
    authentication.refresh();
    names.refresh();
  };
  return (
    <div class="stack listed">
      <h1 class="page-name">Users and roles</h1>
      <ErrorNotice error={authentication.error} />
      {authentication.value !== undefined && (
        <AuthenticationCard
          isOn={authentication.value}
          mayChange={names.value !== undefined && names.error === null}
          onChanged={changed}
        />
      )}
      {isDenied(names.error) ? (
        <OwnAccess />
      ) : (
        <>
          {authentication.error === null && <ErrorNotice error={names.error} />}
          {names.value !== undefined && (
            <>
              <Names kind="user" names={names.value.users} read={readUser} onNew={setAdded} empty="No users yet.">
                {(roles) => <Roles roles={roles} />}
              </Names>
              <Names
                kind="role"
                names={names.value.roles}
                read={readRole}
                onNew={setAdded}
                empty="No roles yet. A role defines which keys its users may read and write."
              >
                {(permissions) => (
                  <>
                    {permissions?.length === 0 && <span class="faint">allows nothing yet</span>}
                    <PermissionList permissions={permissions ?? []} limit={PERMISSIONS_SHOWN} />
                  </>
                )}
              </Names>
            </>
          )}
        </>
      )}
      {added === "user" && <NewUser onClose={close} />}
      {added === "role" && <NewRole onClose={close} />}
    </div>
  );
}

type Kind = "user" | "role";

interface NamesProps<Details> {
  readonly kind: Kind;
  readonly names: readonly string[];
  /** Loads the details of one user or role. */
  readonly read: (member: Member, name: string, signal: AbortSignal) => Promise<Details | null>;
  readonly onNew: (kind: Kind) => void;
  readonly empty: string;
  /** Renders the details, which are undefined while loading. */
  readonly children: (details: Details | null | undefined) => ComponentChildren;
}

/** Lists all users or all roles. Loads details only for those on the current page. */
function Names<Details>({ kind, names, read, onNew, empty, children }: NamesProps<Details>) {
  const { shown, pager } = usePagination(names, PAGE_SIZE);
  const { value, error } = useLive(
    async (member, signal) =>
      new Map(await Promise.all(shown.map(async (name) => [name, await read(member, name, signal)] as const))),
    DETAILS_EVERY_MS,
    [shown.join("\n")],
  );
  const tool = <Button text={`New ${kind} …`} class="push" onClick={() => onNew(kind)} />;
  return (
    <Card title={kind === "user" ? "Users" : "Roles"} count={names.length} tool={tool} error={error}>
      {names.length === 0 && <Empty>{empty}</Empty>}
      <ul class="listing">
        {shown.map((name) => (
          <li key={name}>
            <Link to={hrefOf("access", `${kind}/${name}`)} text={shownText(name)} />
            {children(value?.get(name))}
          </li>
        ))}
      </ul>
      {pager}
    </Card>
  );
}

function Roles({ roles }: { roles: readonly string[] | null | undefined }) {
  if (roles == null) return <span />;
  if (roles.length === 0) return <span class="faint">no roles</span>;
  return (
    <span class="row roles">
      {roles.slice(0, ROLES_SHOWN).map((role) => (
        <a
          key={role}
          class={`badge ${role === SUSPENDED_ROLE ? "bad" : "accent"}`}
          href={hrefOf("access", `role/${role}`)}
        >
          <bdi>{role === SUSPENDED_ROLE ? "suspended" : shownText(role)}</bdi>
        </a>
      ))}
      {roles.length > ROLES_SHOWN && <span class="faint">and {roles.length - ROLES_SHOWN} more</span>}
    </span>
  );
}

/** Shows the logged-in user's own roles and permissions. Users other than root may see only their own account. */
function OwnAccess() {
  const { session } = useSession();
  const { value, error } = useLive(
    async (member, signal) => (session === null ? null : readUser(member, session.user, signal)),
    EVERY_MS,
  );
  return (
    <>
      <Notice kind="info">
        Only users with the role root see all users and roles. Below is what you may do yourself.
      </Notice>
      <ErrorNotice error={error} />
      {value !== undefined && value !== null && <UserAccess roles={value} />}
    </>
  );
}
