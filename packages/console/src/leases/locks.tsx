/** The list of discovered locks and elections, and the detail page with holder and waiters. */

import { useState } from "preact/hooks";
import { Button, Link } from "../components/controls.tsx";
import { useConfirmation } from "../components/dialog.tsx";
import { Card, Detail, Find, Pager, pageStart, Table } from "../components/lists.tsx";
import { Empty, EmptyCard, ErrorNotice, Notice } from "../components/notice.tsx";
import { countText } from "../components/number-format.ts";
import { type KeyRecord, rangeBelow, readRange } from "../keys/key-calls.ts";
import { isDenied, type Member } from "../member/api-client.ts";
import { keyOfText, shownBytes, textOfKey } from "../member/bytes.ts";
import { useLive } from "../page-hooks.ts";
import { goTo, hrefOf } from "../routing.ts";
import { type Lease, readLease } from "./lease-calls.ts";
import { KeyLink, KeyLinks, RevokeLease, TimeLeft } from "./leases.tsx";
import { isCandidate, LockFinder, lockNameOf, pathOfLock } from "./lock-finder.ts";

const LIST_EVERY_MS = 2000;
const PAGE_SIZE = 12;

/**
 * The holder and first waiters of a lock in queue order, each with its lease, and the total number of holders and
 * waiters.
 */
interface ShownLock {
  readonly contenders: readonly { readonly contender: KeyRecord; readonly lease: Lease | null }[];
  readonly count: number;
}

/**
 * Reads a lock, whose `name` has no trailing slash. Each key under its prefix is a contender: the oldest holds the lock,
 * and the others wait in creation order.
 */
async function readLock(member: Member, name: Uint8Array, limit: number, signal: AbortSignal): Promise<ShownLock> {
  const options = { sort_target: "CREATE", sort_order: "ASCEND", limit };
  const { records: first, count } = await readRange(member, rangeBelow(Uint8Array.of(...name, 0x2f)), options, signal);
  const leases = await Promise.all(
    first.map(({ lease }) => (lease === null ? null : readLease(member, lease, signal))),
  );
  return { contenders: first.map((contender, i) => ({ contender, lease: leases[i]! })), count };
}

interface LockListProps {
  /** The IDs of all leases; null if this user may not list them. */
  readonly ids: readonly string[] | null;
  /** Incremented after a revocation, to trigger a reload. */
  readonly round: number;
}

/** Lists locks and elections with their holder and number of waiters. */
export function LockList({ ids, round }: LockListProps) {
  const [finder] = useState(() => new LockFinder());
  const [wanted, setWanted] = useState(0);
  const { value, error } = useLive(
    async (member, signal) => {
      await finder.look(ids ?? [], (id) => readLease(member, id, signal), signal);
      const { names, lookedAt } = finder;
      const leaseCount = ids?.length ?? 0;
      const start = pageStart(names.length, wanted, PAGE_SIZE);
      const locks = await Promise.all(
        names.slice(start, start + PAGE_SIZE).map(async (name) => {
          const lock = readLock(member, keyOfText(name), 1, signal).catch((error) => {
            if (isDenied(error)) return null;
            throw error;
          });
          return { name, lock: await lock };
        }),
      );
      for (const { name, lock } of locks) if (lock?.count === 0) finder.forget(name);
      const held = locks.filter(({ lock }) => lock?.count !== 0);
      return { locks: held, count: finder.names.length, start, lookedAt, leaseCount };
    },
    LIST_EVERY_MS,
    [wanted, round, ids === null, ids?.length === 0],
  );
  const { locks = [], count = 0, start = 0, lookedAt = 0 } = value ?? {};
  return (
    <Card title="Locks and elections" count={count} tool={<FindLock />} error={error}>
      {ids === null && <Notice kind="info">Give a lock's name to see who has it.</Notice>}
      {ids !== null && value === undefined && error === null && <Empty>Looking for them …</Empty>}
      {ids !== null && value !== undefined && locks.length === 0 && (
        <Empty>{lookedAt < value.leaseCount ? "None found yet." : "Nobody holds a lock or leads an election."}</Empty>
      )}
      {locks.length > 0 && (
        <Table class="folding counted" columns={["Name", "Held by", "Waiting"]}>
          {locks.map(({ name, lock }) => (
            <tr key={name}>
              <td>
                <Link class="mono" to={hrefOf("leases", pathOfLock(name))} text={name} />
              </td>
              <td>
                {lock === null ? (
                  <span class="faint">You may not read its keys.</span>
                ) : (
                  <Holder {...lock.contenders[0]!} />
                )}
              </td>
              <td class="number" data-label="Waiting">
                {lock === null ? "" : countText(lock.count - 1)}
              </td>
            </tr>
          ))}
        </Table>
      )}
      <Pager count={count} start={start} pageSize={PAGE_SIZE} onMove={setWanted} />
      {ids !== null && value !== undefined && lookedAt < value.leaseCount && (
        <p class="faint list-end" role="status">
          Looked at {countText(lookedAt)} of {countText(value.leaseCount)} leases so far. A lock whose name you give is
          found at once.
        </p>
      )}
    </Card>
  );
}

/** Opens a lock or an election by its name. */
function FindLock() {
  const open = (typed: string): void => {
    const name = textOfKey(keyOfText(typed)).replace(/(?<=.)\/$/, "");
    goTo("leases", pathOfLock(name));
  };
  return <Find label="Name of a lock or an election" hint="Name" onFind={open} />;
}

const EVERY_MS = 2000;
const SHOWN = 20;

interface LockViewProps {
  readonly name: Uint8Array;
  /** The lock's name as display text, formatted by `textOfKey`. */
  readonly text: string;
}

/** The detail page of a lock or election: its holder and its wait queue. */
export function LockView({ name, text }: LockViewProps) {
  const { value, error, refresh } = useLive((member, signal) => readLock(member, name, SHOWN, signal), EVERY_MS, [
    text,
  ]);
  const revocation = useConfirmation<string>(refresh);
  const [holder, ...waiting] = value?.contenders ?? [];
  const isElection = holder !== undefined && isCandidate(holder.contender);
  const lasting = value?.contenders.findIndex(({ contender }) => contender.lease === null) ?? -1;
  const title = (
    <>
      {isElection ? "Election" : "Lock"} <bdi class="mono">{text}</bdi>
    </>
  );
  return (
    <Detail from={["leases", "Leases and locks"]} title={title}>
      {revocation.done}
      {isDenied(error) ? (
        <Notice kind="info">
          You may not read the keys below {`\u2068${text}/\u2069`}, so who has it is hidden from you.
        </Notice>
      ) : (
        <ErrorNotice error={error} />
      )}
      {value !== undefined && holder === undefined && (
        <EmptyCard>It is free: nobody holds it or waits for it.</EmptyCard>
      )}
      {lasting >= 0 && lasting < value!.count - 1 && (
        <Notice kind="warning">
          An ordinary key has this prefix: <KeyLink text={textOfKey(value!.contenders[lasting]!.contender.key)} /> has
          no lease. Later contenders wait until someone deletes it.
        </Notice>
      )}
      {holder !== undefined && (
        <Card title={isElection ? "Leads" : "Has the lock"}>
          <Holder {...holder} />
          {holder.contender.lease !== null && (
            <footer class="row card-end">
              <Button
                text={isElection ? "Revoke the leadership …" : "Force-release the lock …"}
                class="danger"
                onClick={() => revocation.ask(holder.contender.lease)}
              />
            </footer>
          )}
        </Card>
      )}
      {waiting.length > 0 && (
        <Card title="Waiting" count={value!.count - 1}>
          <ol class="waiting">
            {waiting.map((each) => (
              <li key={each.contender.createRevision}>
                <Holder {...each} />
              </li>
            ))}
          </ol>
          {value!.count > SHOWN && <p class="faint list-end">and {countText(value!.count - SHOWN)} more behind them</p>}
        </Card>
      )}
      {revocation.asked !== null && (
        <RevokeLease id={revocation.asked} lock={{ name: text, isElection }} onClose={revocation.close} />
      )}
    </Detail>
  );
}

const VALUE_BYTES_SHOWN = 120;
const NAMED = 2;

interface HolderProps {
  readonly contender: KeyRecord;
  /** The lease of this lock holder or waiter; null if it has just expired or there is none. */
  readonly lease: Lease | null;
}

/**
 * Shows a lock's holder or waiter. The cluster does not know which program that is, only its lease. To help identify
 * the program, this shows the key's value and the other keys attached to the lease.
 */
function Holder({ contender, lease }: HolderProps) {
  const { key, value, createRevision } = contender;
  if (contender.lease === null) {
    return (
      <>
        The key <KeyLink text={textOfKey(key)} />, here since revision {createRevision}. It has no lease, so it stays
        until somebody deletes it.
      </>
    );
  }
  const others = (lease?.keys ?? []).filter((each) => lockNameOf(each, lease!.id) === null);
  return (
    <>
      {value.length > 0 && (
        <div>
          <bdi class="name">{shownBytes(value.subarray(0, VALUE_BYTES_SHOWN))}</bdi>
          {value.length > VALUE_BYTES_SHOWN && "…"}
        </div>
      )}
      <div>
        Lease <Link class="mono" to={hrefOf("leases", contender.lease)} text={contender.lease} />
        {lease !== null && (
          <>
            , expires in <TimeLeft lease={lease} /> unless renewed
          </>
        )}
        , here since revision {createRevision}
      </div>
      {others.length > 0 && (
        <div class="faint inline-keys">
          This lease also keeps <KeyLinks keys={others} limit={NAMED} />
        </div>
      )}
    </>
  );
}
