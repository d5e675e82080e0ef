/** The detail page of a role: its permissions and its users. */

import { SUSPENDED_ROLE } from "@quorate/api/role-settings";
import { useState } from "preact/hooks";
import { Button, Choice, Link, submitting, TextField } from "../components/controls.tsx";
import { Confirmation } from "../components/dialog.tsx";
import { Card, Detail } from "../components/lists.tsx";
import { Empty, EmptyCard, ErrorNotice, Notice } from "../components/notice.tsx";
import type { Member } from "../member/api-client.ts";
import { shownText } from "../member/bytes.ts";
import { useAttempt, useLive, useLoaded } from "../page-hooks.ts";
import { goTo, hrefOf } from "../routing.ts";
import { grant, manage, ROOT, type RoleUsers, readRole, refusedText, revoke, usersOfRole } from "./access-calls.ts";
import { accessText, PermissionList, RangeText, settingText } from "./permission-list.tsx";
import { describe, type Permission, type RangeKind, rangeOf } from "./permissions.ts";

const EVERY_MS = 10_000;
const USERS_EVERY_MS = 60_000;
const SHOWN = 500;

export function RoleView({ name }: { name: string }) {
  const { value, error, refresh } = useLive((member, signal) => readRole(member, name, signal), EVERY_MS, [name]);
  const users = useLive((member, signal) => usersOfRole(member, name, signal), USERS_EVERY_MS, [name]);
  const [isDeleting, setDeleting] = useState(false);
  const { attempt, error: refusal } = useAttempt();
  const remove = (permission: Permission) => attempt((member) => revoke(member, name, permission)).then(refresh);
  // Only root is allowed to change a role or to list users. So if the list of users has loaded, the current user is
  // also allowed to change roles.
  const mayChange = users.value !== undefined && name !== ROOT;
  const title = (
    <>
      Role <bdi>{shownText(name)}</bdi>
    </>
  );
  return (
    <Detail from={["access", "Users and roles"]} title={title}>
      <ErrorNotice error={refusal ?? (error === null ? null : refusedText(error))} />
      {value === null && <EmptyCard>There is no such role.</EmptyCard>}
      {value != null && (
        <>
          <Card title="Allows">
            {name === ROOT && <Notice kind="info">This role may do everything, which cannot be changed.</Notice>}
            {name === SUSPENDED_ROLE && (
              <Notice kind="info">
                Users with this role are suspended: they are refused, whatever their other roles allow.
              </Notice>
            )}
            {value.length === 0 && name !== SUSPENDED_ROLE && <Empty>Nothing yet. Grant access to keys below.</Empty>}
            {name !== ROOT && (
              <PermissionList
                permissions={value}
                limit={SHOWN}
                action={(permission) =>
                  mayChange && (
                    <Button
                      text="Revoke"
                      aria-label={`Revoke ${accessText(permission)} ${settingText(permission) ?? nameOfRange(permission)}`}
                      onClick={() => void remove(permission)}
                    />
                  )
                }
              />
            )}
          </Card>
          {mayChange && name !== SUSPENDED_ROLE && <GrantForm role={name} onGranted={refresh} />}
          {users.value !== undefined && <Users users={users.value} />}
          {mayChange && (
            <footer class="row">
              <Button text="Delete the role …" class="danger" onClick={() => setDeleting(true)} />
            </footer>
          )}
        </>
      )}
      {isDeleting && <DeleteRole name={name} onClose={() => setDeleting(false)} />}
    </Detail>
  );
}

function Users({ users: { names, checkedCount, hasMore } }: { users: RoleUsers }) {
  return (
    <Card title="Users who have it">
      {names.length === 0 && <Empty>{hasMore ? `None of the first ${checkedCount}.` : "Nobody."}</Empty>}
      <ul class="names">
        {names.map((user) => (
          <li key={user}>
            <Link to={hrefOf("access", `user/${user}`)} text={shownText(user)} />
          </li>
        ))}
      </ul>
      {hasMore && names.length > 0 && <p class="faint list-end">Among the first {checkedCount} users.</p>}
    </Card>
  );
}

/** Describes a key range for a button's accessible name. */
function nameOfRange(permission: Permission): string {
  const described = describe(permission);
  return described.kind === "all" ? "every key" : described.text;
}

const KINDS: Readonly<Record<RangeKind, string>> = {
  prefix: "All keys that begin with",
  key: "One key",
  range: "Keys from … up to …",
  from: "A key and all after it",
  all: "Every key",
};
const ACCESS_TYPES = {
  both: "Read and write",
  read: "Read",
  write: "Write",
} as const;

/** The form that grants a permission to a role, with a preview of the resulting key range. */
function GrantForm({ role, onGranted }: { role: string; onGranted: () => void }) {
  const [rights, setRights] = useState<keyof typeof ACCESS_TYPES>("both");
  const [kind, setKind] = useState<RangeKind>("prefix");
  const [text, setText] = useState("");
  const [end, setEnd] = useState("");
  const { attempt, error } = useAttempt();
  const [canRead, canWrite] = [rights !== "write", rights !== "read"];
  const range = rangeOf(kind, text, end);
  const permission: Permission | null = range === null ? null : { key: range.key, end: range.end, canRead, canWrite };
  const allow = async (member: Member): Promise<void> => {
    if (permission === null) return;
    await grant(member, role, permission);
    setText("");
    setEnd("");
    onGranted();
  };
  return (
    <Card title="Allow more">
      <form onSubmit={submitting(() => attempt(allow))}>
        <div class="grant">
          <Choice label="Access" value={rights} choices={ACCESS_TYPES} onChange={setRights} />
          <Choice label="Keys" value={kind} choices={KINDS} onChange={setKind} />
          {kind !== "all" && (
            <TextField
              label={FIELDS[kind]}
              class="mono"
              value={text}
              onInput={setText}
              placeholder={kind === "prefix" ? "/app/" : ""}
            />
          )}
          {kind === "range" && <TextField label="Up to, but without" class="mono" value={end} onInput={setEnd} />}
        </div>
        <ErrorNotice error={error} />
        <div class="row">
          <span class="faint" role="status">
            {permission !== null && <Meaning permission={permission} />}
          </span>
          <button type="submit" class="primary push" disabled={permission === null}>
            Allow it
          </button>
        </div>
      </form>
    </Card>
  );
}

const FIELDS = { prefix: "Begin with", key: "Key", range: "From", from: "From" } as const;

function Meaning({ permission }: { permission: Permission }) {
  const described = describe(permission);
  const isOpenName = described.kind === "prefix" && /[\p{L}\p{N}]$/u.test(described.text);
  return (
    <>
      Allows: <RangeText range={permission} />
      {isOpenName && (
        <>
          , so also <bdi class="mono">{described.text}2</bdi>. End it with / to stay below that name.
        </>
      )}
    </>
  );
}

const NAMED = 8;

/** The dialog that creates a role. */
export function NewRole({ onClose }: { onClose: (name: string | null) => void }) {
  const [name, setName] = useState("");
  return (
    <Confirmation
      title="New role"
      button="Add the role"
      isReady={name !== ""}
      run={(member) => manage(member, "role/add", { name }).then(() => name)}
      onClose={onClose}
    >
      <TextField label="Name" name="role" value={name} onInput={setName} autofocus />
    </Confirmation>
  );
}

function DeleteRole({ name, onClose }: { name: string; onClose: (done: string | null) => void }) {
  const unknown: RoleUsers = { names: [], checkedCount: 0, hasMore: true };
  const { value: users = null } = useLoaded((member, signal) => usersOfRole(member, name, signal).catch(() => unknown));
  const run = async (member: Member): Promise<string> => {
    await manage(member, "role/delete", { role: name });
    goTo("access");
    return "The role is deleted.";
  };
  return (
    <Confirmation
      title="Delete a role"
      button="Delete the role"
      isDangerous
      isReady={users !== null}
      run={run}
      onClose={onClose}
    >
      <p>
        <bdi class="name">{shownText(name)}</bdi> is gone at once, with all that it allows. The keys stay.
      </p>
      {users !== null && <AffectedUsers users={users} />}
    </Confirmation>
  );
}

function AffectedUsers({ users: { names, hasMore } }: { users: RoleUsers }) {
  if (names.length === 0) return <p>{hasMore ? "Users who have it lose it." : "No user has it."}</p>;
  return (
    <>
      <p>These users lose it, and can then access only what their other roles allow:</p>
      <ul class="names">
        {names.slice(0, NAMED).map((user) => (
          <li key={user}>
            <bdi>{shownText(user)}</bdi>
          </li>
        ))}
        {(names.length > NAMED || hasMore) && <li class="faint">and others</li>}
      </ul>
    </>
  );
}
