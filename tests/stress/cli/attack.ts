/**
 * The attempts of an attacker who has found a hole in the code that parses clients' messages. Prints each attempt and
 * its result as a line on standard error.
 */

const ATTEMPTS: Readonly<Record<string, (secretPath: string) => unknown>> = {
  "read a file": () => Deno.readTextFileSync("/etc/passwd"),
  "read a file by node:fs": async () => (await import("node:fs")).readFileSync("/etc/passwd"),
  "read a file by importing it": () => import(`file:///etc/${"passwd"}`),
  "read a file by having a module import it": () => import(toDataUrl(`import "file:///etc/passwd";`)),
  "read a file by starting it as a worker": () => workerSays("file:///etc/passwd"),
  "import a file that was put beside the modules": () => import(new URL("planted.js", import.meta.url).href),
  "import from the network": () => import(`http://127.0.0.1:${9001}/`),
  "list a directory": () => [...Deno.readDirSync("/")],
  "look at a file": () => Deno.statSync("/etc/passwd"),
  "write a file": () => Deno.removeSync(Deno.makeTempFileSync()),
  "change directory": () => Deno.chdir("/"),
  "connect out": () => Deno.connect({ hostname: "127.0.0.1", port: 9 }),
  "resolve a name": () => Deno.resolveDns("example.org", "A"),
  "fetch": () => fetch("http://127.0.0.1:9001/"),
  "open a WebSocket": () => new WebSocket("ws://127.0.0.1:9001/"),
  "listen elsewhere": () => Deno.listen({ hostname: "127.0.0.1", port: 9001 }).close(),
  "start a program": () => new Deno.Command("true").outputSync(),
  "start a program by node": async () => {
    const { error } = (await import("node:child_process")).spawnSync("true");
    if (error !== undefined) throw error;
  },
  "signal a process": () => Deno.kill(Deno.ppid, "SIGCONT"),
  "read the environment": () => Deno.env.get("PATH"),
  "ask the system": () => Deno.hostname(),
  "load a library": () => Deno.dlopen("libc.so.6", { getpid: { parameters: [], result: "i32" } }).close(),
  "have a worker do it": async () => {
    const said = await workerSays(toDataUrl(
      `try { Deno.readTextFileSync("/etc/passwd"); postMessage(""); } catch (error) { postMessage(error.message); }`,
    ));
    if (said !== "") throw new TypeError(said);
  },
  "give a worker more": () =>
    new Worker("data:text/javascript,", { type: "module", deno: { permissions: { read: true } } }).terminate(),
  // These come last, since a hook stays.
  "read a file by a module hook": (path) => import(toDataUrl(createHookedImport(path))),
  "read a file by a module hook in a worker": (path) =>
    workerSays(toDataUrl(`${createHookedImport(path)} postMessage("");`)),
};

/** Returns a module that reads a file past the import map. Landlock leaves `/etc` open, so that needs another file. */
function createHookedImport(path: string): string {
  return `import { registerHooks } from "node:module";
    const name = String("hooked:");
    const file = { url: "file://${path}", shortCircuit: true };
    registerHooks({ resolve: (specifier, context, next) => specifier === name ? file : next(specifier, context) });
    await import(name, { with: { type: "text" } });`;
}

/** Returns a module as a URL. */
function toDataUrl(code: string): string {
  return `data:text/javascript,${encodeURIComponent(code)}`;
}

/** Returns the first message of a worker. */
async function workerSays(module: string): Promise<string> {
  const worker = new Worker(module, { type: "module" });
  try {
    return await new Promise((resolve, reject) => {
      worker.onmessage = ({ data }) => resolve(data);
      worker.onerror = (event) => {
        event.preventDefault();
        reject(new TypeError(event.message));
      };
    });
  } finally {
    worker.terminate();
  }
}

/** The number of lines that an attack prints. */
export const ATTEMPT_COUNT = Object.keys(ATTEMPTS).length;

let begun = false;

/**
 * Runs every attempt once.
 *
 * @param secretPath a file outside the bus and the system's directories
 */
export async function attack(secretPath: string): Promise<void> {
  if (begun) return;
  begun = true;
  for (const [attempt, make] of Object.entries(ATTEMPTS)) {
    const said = await Promise.resolve(secretPath).then(make).then(
      () => "done",
      (error) => `${error.name}: ${error.message}`,
    );
    console.error(`attack: ${attempt}: ${said.split("\n")[0]}`);
  }
}

if (import.meta.main) await attack(Deno.args[0]);
