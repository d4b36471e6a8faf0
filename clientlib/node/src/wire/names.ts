// The names of enum values, as the protocol and the command line spell them.

const namesOf = new WeakMap<object, Map<number, string>>();

/** Returns a name such as NOT_FOUND, or the number as text if this version of the library does not know it. */
export function enumName(values: Readonly<Record<string, number>>, value: number): string {
  let names = namesOf.get(values);
  if (!names) {
    names = new Map(Object.entries(values).map(([name, number]) => [number, name.replace(/(?<=.)(?=[A-Z])/g, "_").toUpperCase()]));
    namesOf.set(values, names);
  }
  return names.get(value) ?? String(value);
}
