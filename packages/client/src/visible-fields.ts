/**
 * Spread, structuredClone, JSON.stringify and deep equality see only an object's own enumerable properties. Without
 * help, they would see nothing of a lock or a lease, whose state is behind getters of its class.
 */

/** The method with which an object chooses what console.log shows. */
export const INSPECT: unique symbol = Symbol.for("nodejs.util.inspect.custom");

/**
 * Makes these getters of `object`'s class enumerable properties of the object. They stay live. Name only getters that
 * never throw, and that return data which does not change by the mere passing of time.
 */
export function showGetters<Target extends object>(object: Target, ...names: readonly (keyof Target & string)[]): void {
  const prototype = Object.getPrototypeOf(object);
  for (const name of names) {
    Object.defineProperty(object, name, {
      enumerable: true,
      configurable: true,
      get: () => Reflect.get(prototype, name, object),
    });
  }
  // console.log would show "[Getter]" in place of each value.
  Object.defineProperty(object, INSPECT, { value: () => ({ ...object }) });
}
