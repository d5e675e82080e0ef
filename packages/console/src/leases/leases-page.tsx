/** The "Leases and locks" page: lock holders, election leaders and leases. */
import { useState } from "preact/hooks";
import { useConfirmation } from "../components/dialog.tsx";
import { Card } from "../components/lists.tsx";
import { ErrorNotice, Notice } from "../components/notice.tsx";
import { isDenied } from "../member/api-client.ts";
import { useLive } from "../page-hooks.ts";
import type { PageProps } from "../routing.ts";
import { listLeases } from "./lease-calls.ts";
import { FindLease, LeaseList, LeaseView, RevokeLease } from "./leases.tsx";
import { shownAt } from "./lock-finder.ts";
import { LockList, LockView } from "./locks.tsx";
import "./leases.css";

const EVERY_MS = 2000;
/** The API returns all lease IDs in one response, so polling slows down above this many leases. */
const MANY = 5000;
const EVERY_MS_IF_MANY = 30_000;

export function LeasesPage({ place }: PageProps) {
  const shown = shownAt(place);
  if (shown.kind === "lease") return <LeaseView key={shown.id} id={shown.id} />;
  if (shown.kind === "lock") return <LockView key={shown.text} name={shown.name} text={shown.text} />;
  return <AllLeases />;
}

function AllLeases() {
  const [areMany, setAreMany] = useState(false);
  const { value, error, refresh } = useLive(
    async (member, signal) => {
      const ids = await listLeases(member, signal);
      setAreMany(ids.length > MANY);
      return ids;
    },
    areMany ? EVERY_MS_IF_MANY : EVERY_MS,
  );
  const [round, setRound] = useState(0);
  const revocation = useConfirmation<string>(() => {
    setRound((before) => before + 1);
    refresh();
  });
  return (
    <div class="stack listed">
      <h1 class="page-name">Leases and locks</h1>
      {revocation.done}
      {isDenied(error) ? (
        <>
          <LockList ids={null} round={round} />
          <Card title="Leases" tool={<FindLease />}>
            <Notice kind="info">
              The list is only for those who may read every key that has a lease. You can open a lease by its ID.
            </Notice>
          </Card>
        </>
      ) : (
        <>
          <ErrorNotice error={error} />
          {value !== undefined && (
            <>
              <LockList ids={value} round={round} />
              <LeaseList ids={value} round={round} onRevoke={revocation.ask} />
            </>
          )}
        </>
      )}
      {revocation.asked !== null && <RevokeLease id={revocation.asked} lock={null} onClose={revocation.close} />}
    </div>
  );
}
