/** Shows whether authentication is enabled, and enables or disables it. */

import { useState } from "preact/hooks";
import { Button } from "../components/controls.tsx";
import { Confirmation } from "../components/dialog.tsx";
import { ErrorNotice } from "../components/notice.tsx";
import { countText } from "../components/number-format.ts";
import type { Member } from "../member/api-client.ts";
import { useLoaded } from "../page-hooks.ts";
import { addUser, listUsers, logIn, manage, ROOT, readUser, turnAuthentication } from "./access-calls.ts";
import { NewPassword } from "./users.tsx";

interface AuthenticationCardProps {
  readonly isOn: boolean;
  /** True if the current user may enable and disable authentication. */
  readonly mayChange: boolean;
  readonly onChanged: () => void;
}

/** Shows whether authentication is enabled, and what that means for clients. */
export function AuthenticationCard({ isOn, mayChange, onChanged }: AuthenticationCardProps) {
  const [isAsked, setAsked] = useState(false);
  const close = (): void => {
    setAsked(false);
    onChanged();
  };
  return (
    <section class={`card authentication ${isOn ? "on" : ""}`} aria-label="Authentication">
      <div>
        <h2>{isOn ? "Authentication is on" : "Authentication is off"}</h2>
        <p>
          {isOn
            ? "Clients have to log in, and each user may access only what the user's roles allow."
            : "Anyone who can reach a member may read, change and delete everything. Users and roles apply only when authentication is on."}
        </p>
      </div>
      {mayChange && (
        <Button
          text={isOn ? "Turn it off …" : "Turn it on …"}
          class={isOn ? "push" : "primary push"}
          onClick={() => setAsked(true)}
        />
      )}
      {isAsked && (isOn ? <TurnOff onClose={close} /> : <TurnOn onClose={close} />)}
    </section>
  );
}

function TurnOff({ onClose }: { onClose: () => void }) {
  const run = (member: Member): Promise<string> => turnAuthentication(member, false).then(() => "");
  return (
    <Confirmation
      title="Turn authentication off"
      button="Disable authentication"
      isDangerous
      run={run}
      onClose={onClose}
    >
      <p>
        From then on, anyone who can reach a member may read, change and delete everything, without a password. Users,
        roles and passwords are kept for when you turn it on again.
      </p>
    </Confirmation>
  );
}

interface Found {
  /** The number of users other than root. */
  readonly userCount: number;
  readonly hasRoot: boolean;
  readonly hasRootRole: boolean;
}

/**
 * The dialog that enables authentication. It always sets root's password, because none can be checked while
 * authentication is off, and says which clients will be locked out.
 */
function TurnOn({ onClose }: { onClose: () => void }) {
  const { value: found = null, error } = useLoaded(look);
  const [password, setPassword] = useState("");
  const run = async (member: Member): Promise<string> => {
    // Read the state again, because this may be a retry after a partial failure.
    const { hasRoot, hasRootRole } = await look(member);
    if (!hasRoot) await addUser(member, ROOT, password);
    else await manage(member, "user/changepw", { name: ROOT, password });
    if (!hasRootRole) await manage(member, "user/grant", { user: ROOT, role: ROOT });
    await turnAuthentication(member, true);
    await logIn(member, ROOT, password).catch(() => member.askToLogIn(true));
    return "";
  };
  const isReady = found !== null && password !== "";
  return (
    <Confirmation title="Turn authentication on" button="Turn it on" isReady={isReady} run={run} onClose={onClose}>
      <ErrorNotice error={error} />
      {found === null && error === null && <p class="faint">Looking for root …</p>}
      {found !== null && (
        <div class="stack">
          <div>
            <p>
              From then on every client has to log in. Those that do not, or whose user has no role for a key, are
              refused at once.
            </p>
            <p>{usersText(found.userCount)}</p>
          </div>
          <input type="hidden" name="username" autocomplete="username" value={ROOT} />
          <NewPassword label="Password for root" value={password} onInput={setPassword} />
          <p class="faint">{rootText(found)}</p>
        </div>
      )}
    </Confirmation>
  );
}

async function look(member: Member, signal?: AbortSignal): Promise<Found> {
  const users = await listUsers(member, signal);
  const roles = users.includes(ROOT) ? await readUser(member, ROOT, signal) : null;
  return {
    userCount: users.filter((name) => name !== ROOT).length,
    hasRoot: roles !== null,
    hasRootRole: roles?.includes(ROOT) === true,
  };
}

function usersText(count: number): string {
  if (count === 0) return "There are no users but root yet, so all programs would be locked out. Add theirs first.";
  const users = count === 1 ? "There is 1 user" : `There are ${countText(count)} users`;
  return `${users} besides root. Give every program its user and password before you go on.`;
}

function rootText({ hasRoot, hasRootRole }: Found): string {
  if (!hasRoot) return "The user root, who may do everything, does not exist yet and is added now.";
  const role = hasRootRole ? "" : " It is also given the role root, without which it may not do everything.";
  return `The user root gets this password, in place of any that it has.${role}`;
}
