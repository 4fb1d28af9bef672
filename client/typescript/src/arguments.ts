/** Checks what the compiler cannot, because the caller is JavaScript or the type is `unknown`. */

/** Returns a name such as "Object", "Array" or "Map". Unlike `instanceof`, it works across Jest's realms. */
export function kindOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}

/** Throws unless each option that is set has one of the names, and the kind that `kinds` gives for it. */
export function checkOptions<T extends object>(options: T, kinds: Record<keyof T, string>): void {
  if (kindOf(options) !== "Object") throw new TypeError(`options must be an Object, not ${kindOf(options)}`);
  for (const [name, value] of Object.entries(options)) {
    if (value === undefined) continue;
    if (!Object.hasOwn(kinds, name))
      throw new TypeError(`unknown option ${name}; the options are ${Object.keys(kinds).join(", ")}`);
    const expected = kinds[name as keyof T];
    const actual = Number.isNaN(value) ? "NaN" : kindOf(value);
    if (expected !== "any" && !expected.split(" or ").includes(actual))
      throw new TypeError(`the option ${name} must be of the type ${expected}, not ${actual}`);
  }
}
