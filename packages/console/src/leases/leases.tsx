/** The list of leases, the detail page of a lease, and the revocation dialog. */

import { useEffect, useState } from "preact/hooks";
import { Button, Fact, Link } from "../components/controls.tsx";
import { Confirmation, useConfirmation } from "../components/dialog.tsx";
import { Card, Detail, Find, Table, TruncatedList, usePagination } from "../components/lists.tsx";
import { Empty, EmptyCard, ErrorNotice, Notice } from "../components/notice.tsx";
import { countText, ttlText } from "../components/number-format.ts";
import type { Member } from "../member/api-client.ts";
import { textOfKey } from "../member/bytes.ts";
import { useLive, useLoaded } from "../page-hooks.ts";
import { goTo, hrefOf } from "../routing.ts";
import { type Lease, readLease, revokeLease } from "./lease-calls.ts";
import { idOfText, lockNameOf } from "./lock-finder.ts";

const LIST_EVERY_MS = 3000;
const PAGE_SIZE = 20;
const LIST_NAMED = 3;

interface LeaseListProps {
  readonly ids: readonly string[];
  readonly onRevoke: (id: string) => void;
  /** Incremented after a revocation, to trigger a reload. */
  readonly round: number;
}

/** The paginated list of leases. Loads details only for the current page. */
export function LeaseList({ ids, onRevoke, round }: LeaseListProps) {
  const { shown, pager } = usePagination(ids, PAGE_SIZE);
  const { value = [], error } = useLive(
    (member, signal) => Promise.all(shown.map((id) => readLease(member, id, signal))),
    LIST_EVERY_MS,
    [shown.join(), round],
  );
  const leases = value.filter((lease) => lease !== null && shown.includes(lease.id)) as Lease[];
  return (
    <Card title="Leases" count={ids.length} tool={<FindLease />} error={error}>
      {ids.length === 0 ? (
        <Empty>There are no leases. Keys with a time to live, locks and elections bring some.</Empty>
      ) : (
        <Table class="folding" columns={["Lease", "Expires in", "Granted for", "Its keys", ""]}>
          {leases.map((lease) => (
            <tr key={lease.id}>
              <td>
                <Link class="mono whole" to={hrefOf("leases", lease.id)} text={lease.id} />
              </td>
              <td data-label="Expires in">
                <TimeLeft lease={lease} />
              </td>
              <td data-label="Granted for" class="whole">
                {ttlText(lease.grantedSeconds)}
              </td>
              <td>
                {lease.keys === null && <span class="faint">not all visible to you</span>}
                {lease.keys?.length === 0 && <span class="faint">no keys</span>}
                {lease.keys !== null && <KeyLinks keys={lease.keys} limit={LIST_NAMED} />}
              </td>
              <td class="deeds">
                <Button text="Revoke …" aria-label={`Revoke lease ${lease.id}`} onClick={() => onRevoke(lease.id)} />
              </td>
            </tr>
          ))}
        </Table>
      )}
      {pager}
    </Card>
  );
}

/** A form that opens a lease by its ID, for example from log output or etcdctl. */
export function FindLease() {
  const [isWrong, setWrong] = useState(false);
  const open = (typed: string): void => {
    const id = idOfText(typed);
    setWrong(id === null);
    if (id !== null) goTo("leases", id);
  };
  return (
    <Find label="Lease ID" hint="ID" onFind={open}>
      {isWrong && <span class="notice error">An ID has up to 16 hexadecimal digits.</span>}
    </Find>
  );
}

const EVERY_MS = 2000;
const NAMED = 200;

/** The detail page of a lease: its remaining TTL and attached keys. */
export function LeaseView({ id }: { id: string }) {
  const { value, error, refresh } = useLive((member, signal) => readLease(member, id, signal), EVERY_MS, [id]);
  const revocation = useConfirmation<true>(refresh);
  const title = (
    <>
      Lease <span class="mono">{id}</span>
    </>
  );
  return (
    <Detail from={["leases", "Leases and locks"]} title={title}>
      {revocation.done}
      <ErrorNotice error={error} />
      {value === null && !revocation.done && (
        <EmptyCard>There is no such lease. It has expired or was revoked, and its keys were deleted.</EmptyCard>
      )}
      {value != null && (
        <section class="card">
          <dl class="facts">
            <Fact name="Expires in">
              <TimeLeft lease={value} /> if nobody renews it
            </Fact>
            <Fact name="Granted for">{ttlText(value.grantedSeconds)}</Fact>
            <Fact name="Keys">
              {value.keys === null && "You may not see all of its keys."}
              {value.keys?.length === 0 && "none"}
              {value.keys !== null && value.keys.length > 0 && (
                <>
                  {countText(value.keys.length)}, deleted when it expires
                  <KeyLinks keys={value.keys} limit={NAMED} />
                </>
              )}
            </Fact>
          </dl>
          <footer class="row card-end">
            <Button text="Revoke …" class="danger" onClick={() => revocation.ask(true)} />
          </footer>
        </section>
      )}
      {revocation.asked && <RevokeLease id={id} lock={null} onClose={revocation.close} />}
    </Detail>
  );
}

const LOST_NAMED = 8;

interface HeldLock {
  readonly name: string;
  readonly isElection: boolean;
}

interface RevokeLeaseProps {
  readonly id: string;
  /** The lock that the user wants to release; null if the user is revoking the lease directly. */
  readonly lock: HeldLock | null;
  readonly onClose: (done: string | null) => void;
}

/**
 * The confirmation dialog for revoking a lease. Lists the keys that will be deleted, and warns if the lease holds
 * locks.
 */
export function RevokeLease({ id, lock, onClose }: RevokeLeaseProps) {
  const { value: lease, error } = useLoaded((member, signal) => readLease(member, id, signal));
  const run = async (member: Member): Promise<string> => {
    await revokeLease(member, id);
    return lock === null
      ? `Lease ${id} is revoked.`
      : `Lease ${id} is revoked, and ${isolated(lock.name)} is free for the next waiter.`;
  };
  return (
    <Confirmation
      title={lock === null ? "Revoke a lease" : lock.isElection ? "Revoke the leadership" : "Force-release the lock"}
      button="Revoke the lease"
      isDangerous
      isReady={lease != null}
      run={run}
      onClose={onClose}
    >
      <ErrorNotice error={error} />
      {lease === undefined && error === null && <p class="faint">Looking for its keys …</p>}
      {lease === null && <p>Lease {id} has already expired or been revoked.</p>}
      {lease != null && <Consequences lease={lease} lock={lock} />}
    </Confirmation>
  );
}

function Consequences({ lease, lock }: { lease: Lease; lock: HeldLock | null }) {
  const { id, keys } = lease;
  const locks = (keys ?? []).flatMap((key) => lockNameOf(key, id) ?? []);
  return (
    <>
      <p>
        Lease <span class="mono">{id}</span> is revoked immediately, and can no longer be renewed.{" "}
        <DeletedKeys keys={keys} />
      </p>
      {keys !== null && keys.length > 0 && (
        <TruncatedList class="key-links" names={keys.slice(0, LOST_NAMED).map(textOfKey)} count={keys.length}>
          {(text) => <bdi class="mono">{text}</bdi>}
        </TruncatedList>
      )}
      {(lock !== null || locks.length > 0) && (
        <Notice kind="warning">
          Revoking does not stop {lock?.isElection ? "the program that leads" : holderText(Math.max(1, locks.length))}.
          It may keep running until it notices. If two concurrent holders would do harm, stop it first.
        </Notice>
      )}
    </>
  );
}

function holderText(lockCount: number): string {
  return `the program that holds ${lockCount === 1 ? "the lock" : "these locks"}`;
}

function DeletedKeys({ keys }: { keys: Lease["keys"] }) {
  if (keys === null) return <>Its keys are deleted, some of which you may not see.</>;
  if (keys.length === 0) return <>No keys are attached to it.</>;
  return <>{keys.length === 1 ? "This key is" : `These ${countText(keys.length)} keys are`} deleted for everybody:</>;
}

/** Wraps text in Unicode bidi isolates, so that a right-to-left name does not reorder the surrounding sentence. */
function isolated(text: string): string {
  return `\u2068${text}\u2069`;
}

interface KeyLinksProps {
  readonly keys: readonly Uint8Array[];
  /** The maximum number of keys listed; the rest are only counted. */
  readonly limit: number;
}

/** Lists keys, each as a link to its detail view. */
export function KeyLinks({ keys, limit }: KeyLinksProps) {
  return (
    <TruncatedList class="key-links" names={keys.slice(0, limit).map(textOfKey)} count={keys.length}>
      {(text) => <KeyLink text={text} />}
    </TruncatedList>
  );
}

/** Links to a key's detail view. `text` is the key as formatted by `textOfKey`. */
export function KeyLink({ text }: { text: string }) {
  return <Link class="mono" to={hrefOf("keys", text)} text={text} />;
}

/** Shows a lease's remaining TTL, counting down locally between polls. */
export function TimeLeft({ lease }: { lease: Lease }) {
  const [past, setPast] = useState(0);
  useEffect(() => {
    setPast(0);
    const timer = setInterval(() => setPast((before) => before + 1), 1000);
    return () => clearInterval(timer);
  }, [lease]);
  const left = Math.max(0, lease.secondsLeft - past);
  return <span class="time-left whole">{left === 0 ? "a moment" : ttlText(left)}</span>;
}
