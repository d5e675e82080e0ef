/** A minimal in-memory store: the reference model that real stores must agree with. */
export interface ModelEntry {
  readonly value: string;
  readonly revision: number;
  readonly createRevision: number;
  readonly version: number;
}

export class ModelStore {
  #entries: ReadonlyMap<string, ModelEntry> = new Map();
  /** The store's contents at each revision. The first revision is arbitrary. */
  readonly #history: Map<number, ReadonlyMap<string, ModelEntry>> = new Map();
  revision: number;

  constructor(revision: number) {
    this.revision = revision;
    this.#history.set(revision, this.#entries);
  }

  get(key: string): ModelEntry | undefined {
    return this.#entries.get(key);
  }

  /**
   * Applies one write: new values by key, or undefined to delete a key. A write that changes nothing does not advance
   * the revision.
   */
  write(changes: ReadonlyMap<string, string | undefined>): void {
    const next = new Map(this.#entries);
    const revision = this.revision + 1;
    let isChange = false;
    for (const [key, value] of changes) {
      const before = next.get(key);
      if (value !== undefined) {
        const { createRevision = revision, version = 0 } = before ?? {};
        next.set(key, { value, revision, createRevision, version: version + 1 });
        isChange = true;
      } else isChange = next.delete(key) || isChange;
    }
    if (!isChange) return;
    this.#entries = next;
    this.revision = revision;
    this.#history.set(revision, next);
  }

  /** Returns the selected entries at a revision, sorted by the UTF-8 bytes of their keys. */
  select(isSelected: (key: string) => boolean, revision: number = this.revision): [string, ModelEntry][] {
    const entries = [...this.#history.get(revision)!].filter(([key]) => isSelected(key));
    return entries.sort(([a], [b]) => Buffer.compare(Buffer.from(a), Buffer.from(b)));
  }

  /** True if `condition` holds for all selected keys. If none is selected, it is evaluated on an absent key. */
  holds(isSelected: (key: string) => boolean, condition: (entry: ModelEntry) => boolean): boolean {
    const selected = this.select(isSelected).map(([, entry]) => entry);
    return (selected.length > 0 ? selected : [ABSENT]).every(condition);
  }
}

const ABSENT: ModelEntry = { value: "", revision: 0, createRevision: 0, version: 0 };
