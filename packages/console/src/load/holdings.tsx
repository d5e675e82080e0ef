/** The card that shows who holds what at this member, and how near each is to its limits. */
import {
  amountText,
  combineHoldings,
  type Holding,
  holderText,
  shareOfLimit,
  shareText,
  standingOf,
} from "@quorate/health";
import { Card, Table } from "../components/lists.tsx";
import { countText } from "../components/number-format.ts";
import type { Member } from "../member/api-client.ts";
import { useLive } from "../page-hooks.ts";

const EVERY_MS = 2000;
const ROWS_MAX = 50;

/** The JSON API writes 64-bit numbers as strings, and omits empty fields. */
type JsonHolding = Partial<Record<"limit" | "kind" | "name" | "used" | "max" | "refusals" | "refused_ago_ms", string>>;

async function readHoldings(member: Member, signal: AbortSignal): Promise<readonly Holding[]> {
  const answer = await member.call<{ holdings?: readonly JsonHolding[] }>("/v3/quorate/limits/holdings", {}, signal);
  const holdings = (answer.holdings ?? []).map(({ limit = "", kind = "", name = "", ...figures }) => ({
    limit,
    kind,
    name,
    used: Number(figures.used ?? 0),
    max: Number(figures.max ?? 0),
    refusals: Number(figures.refusals ?? 0),
    refusedAgoMs: Number(figures.refused_ago_ms ?? 0),
  }));
  return combineHoldings([{ name: "", holdings }]);
}

export function Holdings() {
  const { value: holdings = [], error } = useLive(readHoldings, EVERY_MS);
  if (holdings.length === 0 && error === null) return null;
  return (
    <Card title="Who holds what" count={holdings.length} error={error}>
      <Table class="folding" columns={["Holder", "Holds", "Used", "Limit", "Refused here"]}>
        {holdings.slice(0, ROWS_MAX).map((holding) => (
          <HoldingRow key={`${holding.limit} ${holding.kind} ${holding.name}`} holding={holding} />
        ))}
      </Table>
      <p class="faint list-end">
        Requests and watches are those at this member. A user who may not observe the cluster sees only its own rows.
        {holdings.length > ROWS_MAX && ` ${countText(holdings.length - ROWS_MAX)} smaller holders are left out.`}
      </p>
    </Card>
  );
}

function HoldingRow({ holding }: { holding: Holding }) {
  const { limit, used, max, refusals } = holding;
  const standing = standingOf(holding);
  return (
    <tr>
      <td>
        <bdi>{holderText(holding)}</bdi>
      </td>
      <td data-label="Holds">{limit}</td>
      <td data-label="Used">{amountText(limit, used)}</td>
      <td data-label="Limit">
        {max < 0 ? (
          <span class="faint">none</span>
        ) : (
          <>
            {shareText(holding)} of {amountText(limit, max)}
            <div class={`gauge ${standing === "within" ? "" : "full"}`} aria-hidden="true">
              <div style={{ width: `${100 * Math.min(1, shareOfLimit(holding))}%` }} />
            </div>
          </>
        )}
      </td>
      <td data-label="Refused here">
        <span class={standing === "refused" ? "badge warning" : "faint"}>{countText(refusals)}</span>
      </td>
    </tr>
  );
}
