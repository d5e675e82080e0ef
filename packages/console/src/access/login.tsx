/** The login status in the page header, and the login dialog. */

import { useEffect, useRef } from "preact/hooks";
import { Button, submitting } from "../components/controls.tsx";
import { Dialog } from "../components/dialog.tsx";
import { ErrorNotice, Notice } from "../components/notice.tsx";
import { CallError } from "../member/api-client.ts";
import { shownText } from "../member/bytes.ts";
import { isBehindLocalProxy } from "../member/local-proxy.ts";
import { useAttempt, useLiveInFrame, usePage, useSession } from "../page-hooks.ts";
import { hrefOf } from "../routing.ts";
import { isAuthenticationOn, logIn, logInWithCertificate } from "./access-calls.ts";

const EVERY_MS = 3000;

/** Shows the logged-in user in the page header. */
export function Account() {
  const { member } = usePage();
  const { session, isAuthenticationOn: isOn } = useSession();
  useEffect(() => {
    // After a failure, the user can still log in with a password.
    if (isOn === true && isBehindLocalProxy()) logInWithCertificate(member).catch(() => {});
  }, [isOn]);
  if (isOn === null) return <FindOut />;
  if (!isOn) {
    return (
      <a class="account" href={hrefOf("access")} title="Authentication is off">
        No login needed
      </a>
    );
  }
  if (session === null) {
    return <Button text="Log in" class="primary" onClick={() => member.askToLogIn(true)} />;
  }
  return (
    <span class="account">
      <bdi>{shownText(session.user)}</bdi>
      <Button text="Log out" class="quiet" onClick={() => member.logOut()} />
    </span>
  );
}

/** An invisible component that polls the member until it learns whether authentication is enabled. */
function FindOut() {
  useLiveInFrame(isAuthenticationOn, EVERY_MS);
  return null;
}

/** The login dialog, for a first login or after a login has expired. */
export function LogIn() {
  const { member } = usePage();
  const { lastUser } = useSession();
  const { attempt, isBusy, error } = useAttempt();
  const password = useRef<HTMLInputElement>(null);
  const refused = (reason: Error): never => {
    if (isOff(reason)) member.noteAuthentication(false);
    password.current?.select();
    throw explained(reason);
  };
  const submit = submitting((field) =>
    attempt(() => logIn(member, field("username"), field("password")).catch(refused)),
  );
  return (
    <Dialog title={lastUser === null ? "Log in" : "Log in again"} onClose={() => member.askToLogIn(false)}>
      <form onSubmit={submit}>
        {lastUser !== null && (
          <Notice kind="info">Your login has expired. What you have typed on the page is still there.</Notice>
        )}
        <label>
          User
          <input
            name="username"
            autocomplete="username"
            autocapitalize="none"
            spellcheck={false}
            defaultValue={lastUser ?? ""}
            required
            autofocus={lastUser === null}
          />
        </label>
        <label>
          Password
          <input
            ref={password}
            name="password"
            type="password"
            autocomplete="current-password"
            required
            autofocus={lastUser !== null}
          />
        </label>
        <ErrorNotice error={error} />
        <button type="submit" class="primary" disabled={isBusy}>
          {isBusy ? "Logging in …" : "Log in"}
        </button>
      </form>
    </Dialog>
  );
}

function isOff({ message }: Error): boolean {
  return message.includes("authentication is not enabled");
}

function explained(error: Error): Error {
  if (error.message.includes("authentication failed")) return new Error("the user or the password is wrong");
  if (isOff(error)) return new Error("nobody needs to log in, because authentication is off");
  if (error instanceof CallError && error.status === 0) {
    return new Error("the member does not answer, so your password could not be checked; try again in a moment");
  }
  return error;
}
