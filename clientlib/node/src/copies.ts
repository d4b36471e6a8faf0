// Lets several copies of the package, such as those in a monorepo, work together in one process.
//
// The copies may be of different versions, so the keys and the values that they share must stay compatible.

/** Returns the value that the first copy has stored under this name. */
export function sharedByCopies<T>(name: string, value: T): T {
  return ((globalThis as Record<symbol, unknown>)[Symbol.for(`hillock.${name}`)] ??= value) as T;
}

type Test = (value: unknown) => boolean;

/** Marks an object, but not a copy of its properties. Returns a test for the mark, which also finds it on a prototype. */
export function mark(target: object, name: string): Test {
  const key = Symbol.for(`hillock.${name}`);
  Object.defineProperty(target, key, { value: true });
  return (value) => typeof value === "object" && value !== null && key in value;
}

/** Makes `instanceof` accept the instances of other copies. Version 0.3.0 has no marks, so `isUnmarked` recognizes its errors. */
export function shareClass(Class: { prototype: object }, name: string, isUnmarked?: (value: Record<string, unknown>) => boolean): void {
  const isMarked = mark(Class.prototype, name);
  Object.defineProperty(Class, "name", { value: name }); // an error takes its name from its class, which a bundler may rename
  Object.defineProperty(Class, Symbol.hasInstance, {
    value(this: unknown, value: unknown): boolean {
      if (this !== Class) return Function.prototype[Symbol.hasInstance].call(this, value); // a subclass inherits this method
      return isMarked(value) || (value instanceof Error && isUnmarked?.(value as never) === true);
    },
  });
}
