/** Stands in for a function of the runtime or of lib, to watch it or to make it fail. */

/** Replaces a method until the end of the block. */
export function replaceMethod<Owner, Name extends keyof Owner>(
  owner: Owner,
  name: Name,
  substitute: Owner[Name],
): Disposable {
  const original = owner[name];
  owner[name] = substitute;
  return { [Symbol.dispose]: () => void (owner[name] = original) };
}
