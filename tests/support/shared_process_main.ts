/** The program behind `shared_process.ts`. It reads a call from each line of JSON, and prints the result as another. */
import { AsyncLocalStorage } from "node:async_hooks";
import { concatBytes } from "../../lib/platform/encoding/bytes.ts";

/** A command line with its surroundings. */
export interface Call {
  readonly args: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  readonly cwd: string;
  /** In Base64. */
  readonly stdin: string;
}

/** The exit status and the output of a call. */
export interface CallResult {
  readonly code: number;
  /** In Base64. */
  readonly stdout: string;
  readonly stderr: string;
}

const { main }: typeof import("../../cli.ts") = await import(new URL("../../dist/bundle/cli.js", import.meta.url).href);
const inheritedEnv = { ...Deno.env };

// The next command line needs the permissions that this one would drop.
Deno.permissions.revokeSync = (descriptor) => Deno.permissions.querySync(descriptor);

/** A command leaves its bus open. What that reports later must not reach the test of another command. */
const standardError = new AsyncLocalStorage<(line: string) => void>();
console.error = console.warn = (line) => standardError.getStore()?.(line);

async function runCall({ args, env, cwd, stdin }: Call): Promise<CallResult> {
  let input = Uint8Array.fromBase64(stdin);
  const output: Uint8Array[] = [];
  let stderr = "";
  Deno.chdir(cwd);
  Deno.env.get = (name) => env[name] ?? inheritedEnv.get(name);
  Deno.stdin.readSync = (buffer) => {
    const chunk = input.subarray(0, buffer.length);
    buffer.set(chunk);
    input = input.subarray(chunk.length);
    return chunk.length || null;
  };
  Deno.stdin.read = (buffer) => Promise.resolve(Deno.stdin.readSync(buffer));
  Deno.stdout.writeSync = (bytes) => {
    output.push(bytes.slice());
    return bytes.length;
  };
  Deno.stdout.write = (bytes) => Promise.resolve(Deno.stdout.writeSync(bytes));
  const code = await standardError.run((line) => stderr += `${line}\n`, () => main(args));
  return { code, stdout: concatBytes(output).toBase64(), stderr };
}

let line = "";
for await (const text of Deno.stdin.readable.pipeThrough(new TextDecoderStream())) {
  line += text;
  // The test sends the next call only after this one's result.
  if (!line.endsWith("\n")) continue;
  // The loop goes on, so that this process exits with the tests also while a command waits.
  runCall(JSON.parse(line)).then((result) => console.log(JSON.stringify(result)));
  line = "";
}
Deno.exit();
