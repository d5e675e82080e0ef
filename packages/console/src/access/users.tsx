/** The detail page of a user: roles, effective permissions and editing controls. */

import { SUSPENDED_ROLE } from "@quorate/api/role-settings";
import { useState } from "preact/hooks";
import { Button, Link, submitting, TextField } from "../components/controls.tsx";
import { Confirmation, useConfirmation } from "../components/dialog.tsx";
import { Card, Detail } from "../components/lists.tsx";
import { Empty, EmptyCard, ErrorNotice, Notice } from "../components/notice.tsx";
import type { Member } from "../member/api-client.ts";
import { shownText } from "../member/bytes.ts";
import { useAttempt, useLive, useSession } from "../page-hooks.ts";
import { goTo, hrefOf } from "../routing.ts";
import { addUser, listRoles, manage, ROOT, readRole, readUser, refusedText } from "./access-calls.ts";
import { PermissionList } from "./permission-list.tsx";
import { ALL_KEYS, combined } from "./permissions.ts";

const EVERY_MS = 10_000;
/**
 * The polling interval for a user's permissions. It is long because permissions rarely change, and reading a role adds
 * an entry to the Raft log.
 */
const ACCESS_EVERY_MS = 30_000;
/** The maximum number of roles read per user, far above realistic use. */
const ROLES_MAX = 100;
const PERMISSIONS_SHOWN = 200;

export function UserView({ name }: { name: string }) {
  const user = useLive((member, signal) => readUser(member, name, signal), EVERY_MS, [name]);
  const known = useLive(listRoles, EVERY_MS);
  const action = useConfirmation<"password" | "delete">(user.refresh);
  const { attempt, error } = useAttempt();
  const change = (method: string, request: object) =>
    attempt((member) => manage(member, method, request)).then(user.refresh);
  const give = submitting((field) => change("user/grant", { user: name, role: field("role") }));
  const roles = user.value ?? [];
  // Only root may list roles. The root user can be granted the root role even if that role was never created.
  const others = [...new Set([...(known.value ?? []), ...(name === ROOT ? [ROOT] : [])])].filter(
    (role) => !roles.includes(role),
  );
  const mayChange = known.value !== undefined && known.error === null;
  const giving = mayChange && others.length > 0 && (
    <form class="find push" onSubmit={give}>
      <select name="role" aria-label="Another role">
        {others.map((role) => (
          <option key={role} value={role}>
            {shownText(role)}
          </option>
        ))}
      </select>
      <button type="submit">Grant this role</button>
    </form>
  );
  const title = (
    <>
      User <bdi>{shownText(name)}</bdi>
    </>
  );
  return (
    <Detail from={["access", "Users and roles"]} title={title}>
      {action.done}
      <ErrorNotice error={error ?? (user.error === null ? null : refusedText(user.error))} />
      {user.value === null && <EmptyCard>There is no such user.</EmptyCard>}
      {user.value != null && (
        <>
          <Card title="Roles" tool={giving}>
            {roles.length === 0 && <Empty>None, so this user cannot access any key.</Empty>}
            <ul class="given">
              {roles.map((role) => (
                <li key={role}>
                  <Link to={hrefOf("access", `role/${role}`)} text={shownText(role)} />
                  {mayChange && (
                    <Button
                      text="Revoke"
                      aria-label={`Revoke role ${shownText(role)}`}
                      onClick={() => void change("user/revoke", { name, role })}
                    />
                  )}
                </li>
              ))}
            </ul>
          </Card>
          <UserAccess roles={roles} />
          {mayChange && (
            <footer class="row">
              <Button text="Change the password …" onClick={() => action.ask("password")} />
              <Button text="Delete the user …" class="danger" onClick={() => action.ask("delete")} />
            </footer>
          )}
        </>
      )}
      {action.asked === "password" && <ChangePassword name={name} onClose={action.close} />}
      {action.asked === "delete" && <DeleteUser name={name} onClose={action.close} />}
    </Detail>
  );
}

/** Shows a user's effective permissions across all of the user's roles. */
export function UserAccess({ roles }: { roles: readonly string[] }) {
  const { value, error } = useLive(
    async (member, signal) => {
      const permissions = await Promise.all(roles.slice(0, ROLES_MAX).map((role) => readRole(member, role, signal)));
      // No limit applies to a user with the role root.
      return roles.includes(ROOT) ? [ALL_KEYS] : combined(permissions.flatMap((each) => each ?? []));
    },
    ACCESS_EVERY_MS,
    [roles.join("\n")],
  );
  return (
    <Card title="Effective permissions" error={error}>
      {roles.includes(SUSPENDED_ROLE) && !roles.includes(ROOT) && (
        <Notice kind="info">Suspended: none of this is allowed until the role {SUSPENDED_ROLE} is revoked.</Notice>
      )}
      {value?.length === 0 && <Empty>No keys at all.</Empty>}
      {value !== undefined && <PermissionList permissions={value} limit={PERMISSIONS_SHOWN} />}
    </Card>
  );
}

export function NewUser({ onClose }: { onClose: (name: string | null) => void }) {
  const [name, setName] = useState("");
  const [password, setPassword] = useState("");
  return (
    <Confirmation
      title="New user"
      button="Add the user"
      isReady={name !== ""}
      run={(member) => addUser(member, name, password).then(() => name)}
      onClose={onClose}
    >
      <div class="stack">
        <TextField label="Name" name="username" value={name} onInput={setName} autofocus />
        <NewPassword label="Password" value={password} onInput={setPassword} />
        <p class="faint">Without a password, the user can log in only by a client certificate with this name.</p>
      </div>
    </Confirmation>
  );
}

interface UserDialogProps {
  readonly name: string;
  readonly onClose: (done: string | null) => void;
}

function ChangePassword({ name, onClose }: UserDialogProps) {
  const { session } = useSession();
  const [password, setPassword] = useState("");
  return (
    <Confirmation
      title="Change the password"
      button="Change the password"
      isReady={password !== ""}
      run={(member) => manage(member, "user/changepw", { name, password }).then(() => "The password is changed.")}
      onClose={onClose}
    >
      <div class="stack">
        {/* The read-only user field tells password managers which account the password belongs to. */}
        <label>
          User
          <input name="username" autocomplete="username" value={name} readOnly />
        </label>
        <NewPassword label="New password" value={password} onInput={setPassword} />
        <p>
          {session?.user === name ? "You and all" : "All"} programs that use this name have to log in again, with the
          new password.
        </p>
      </div>
    </Confirmation>
  );
}

function DeleteUser({ name, onClose }: UserDialogProps) {
  const run = async (member: Member): Promise<string> => {
    await manage(member, "user/delete", { name });
    goTo("access");
    return "The user is deleted.";
  };
  return (
    <Confirmation title="Delete a user" button="Delete the user" isDangerous run={run} onClose={onClose}>
      <p>
        <bdi class="name">{shownText(name)}</bdi> is gone at once, with the password and the list of roles. Programs
        that use this name are refused from then on, and its client files are revoked. The roles themselves and all keys
        stay.
      </p>
    </Confirmation>
  );
}

interface NewPasswordProps {
  readonly label: string;
  readonly value: string;
  readonly onInput: (password: string) => void;
}

/** A password field with a show/hide toggle, which avoids typing a new password twice. */
export function NewPassword(props: NewPasswordProps) {
  const [isShown, setShown] = useState(false);
  const type = isShown ? "text" : "password";
  return (
    <div class="new-password">
      <TextField {...props} type={type} name="new-password" autocomplete="new-password" autofocus />
      <Button text={isShown ? "Hide" : "Show"} aria-pressed={isShown} onClick={() => setShown(!isShown)} />
    </div>
  );
}
