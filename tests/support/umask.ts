/** Runs a part of a test under another umask. */

/** Changes the umask of this process until the end of the block. */
export function changeUmask(mask: number): Disposable {
  const before = Deno.umask(mask);
  return { [Symbol.dispose]: () => void Deno.umask(before) };
}
