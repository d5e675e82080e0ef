/**
 * Type tests that hold where `instanceof` alone does not. A program may contain several copies of this package, as
 * Next.js makes one for each layer of its server, and a minifier renames their classes. Jest and jsdom give a program
 * other built-in classes than those of the objects that Node's modules return.
 */

/**
 * Gives each error class its key as its name, and makes `instanceof` accept the errors of the same class from any copy
 * of this package. Programs' own subclasses keep the usual `instanceof`. The names are an interface between releases.
 */
export function identifyErrors(classes: Readonly<Record<string, abstract new (...args: never) => Error>>): void {
  for (const [name, errorClass] of Object.entries(classes)) {
    const brand = Symbol.for(`@quorate/client ${name}`);
    Object.defineProperty(errorClass, "name", { value: name });
    Object.defineProperties(errorClass.prototype, {
      [brand]: { value: true },
      // The first line of `stack` is made from this name, before the constructor can set one.
      name: { value: name, writable: true, configurable: true },
    });
    Object.defineProperty(errorClass, Symbol.hasInstance, {
      value(this: unknown, value: unknown): boolean {
        if (this !== errorClass) return Function.prototype[Symbol.hasInstance].call(this, value);
        return typeof value === "object" && value !== null && brand in value;
      },
    });
  }
}

/** True for a Uint8Array or a Buffer of any realm. */
export function isBytes(value: unknown): value is Uint8Array {
  return ArrayBuffer.isView(value) && (value as Uint8Array)[Symbol.toStringTag] === "Uint8Array";
}
