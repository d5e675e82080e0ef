/** An observable page-wide value, such as the logged-in user. Components that use it re-render when it changes. */
import { useEffect, useState } from "preact/hooks";

export class PageState<Value> {
  #value: Value;
  readonly #listeners = new Set<() => void>();

  constructor(value: Value) {
    this.#value = value;
  }

  get value(): Value {
    return this.#value;
  }

  set(value: Value): void {
    if (value === this.#value) return;
    this.#value = value;
    for (const listener of this.#listeners) listener();
  }

  /** A hook that returns the value and subscribes the component to changes. */
  use(): Value {
    const [, redraw] = useState({});
    const drawn = this.#value;
    useEffect(() => {
      const changed = (): void => redraw({});
      this.#listeners.add(changed);
      // The effects of child components run first, and may already have changed the value.
      if (this.#value !== drawn) changed();
      return () => {
        this.#listeners.delete(changed);
      };
    }, []);
    return this.#value;
  }
}
