/** The benchmarks that `npm run bench` runs, by the table of RESULTS.md that gets their rows. */

export interface Entry {
  /** A file in bench/ without its extension, optionally followed by a colon and the file's argument. */
  readonly name: string;
  /** The heading in RESULTS.md under which its rows stand. */
  readonly section: string;
  /** An estimate of its duration on two cores, for five rounds of etcd and two builds of Quorate. */
  readonly seconds: number;
  /** True if it measures Quorate alone, and runs only with `--large`. */
  readonly isLarge: boolean;
}

const LARGE_SECTION = "Large databases";
const SECONDS_BY_SECTION: Readonly<Record<string, Readonly<Record<string, number>>>> = {
  "Kubernetes control plane": { "control-plane:one": 1480, "control-plane:three": 1520, "control-plane:silent": 70 },
  "One member": {
    put: 310,
    range: 150,
    txn: 120,
    "range-large": 40,
    watch: 60,
    lease: 60,
    upkeep: 270,
    start: 210,
    "ten-million-keys": 530,
  },
  "Kubernetes workloads": {
    pods: 860,
    "node-leases": 600,
    "cold-reads": 230,
    "encrypted-disk": 110,
    "encrypted-put": 100,
  },
  "Three members": {
    "cluster-put": 270,
    "cluster-costs": 540,
    "cluster-failover": 480,
    "cluster-catch-up": 690,
    "cluster-memory": 650,
  },
  "Gray failures": { "gray-failures": 5500 },
  Overload: { overload: 900 },
  "Several teams": { "limits:teams": 1500, "limits:cost": 350 },
  Observers: {
    "observers:fan-out": 210,
    "observers:leader": 230,
    "observers:join": 240,
    "observers:reads": 200,
  },
  "With etcd's load generator": { "etcd-tool": 200 },
  [LARGE_SECTION]: { "large-store": 1200 },
};

export const ENTRIES: readonly Entry[] = Object.entries(SECONDS_BY_SECTION).flatMap(([section, entries]) =>
  Object.entries(entries).map(([name, seconds]) => ({ name, section, seconds, isLarge: section === LARGE_SECTION })),
);

/** Returns the entries that `names` select, if those are all of one section and nothing else; otherwise null. */
export function sectionNamedBy(names: readonly string[]): readonly Entry[] | null {
  const selections = names.map((name) => ENTRIES.filter((each) => `${each.name}:`.startsWith(`${name}:`)));
  if (names.length === 0 || selections.some(({ length }) => length === 0)) return null;
  const section = ENTRIES.filter((each) => each.section === selections[0]![0]!.section);
  const selected = new Set(selections.flat());
  return selected.size === section.length && section.every((each) => selected.has(each)) ? section : null;
}
