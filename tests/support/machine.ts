/** A machine with several users who share a directory. It needs root. */
import assert from "node:assert/strict";
import { installOllie, Running, shell } from "./ollie.ts";
import { temporaryDirectory } from "./temporary.ts";

export const GROUP = 61_000;

/** The user id of each user, which is also the id of its own group, and its other groups. */
export const USERS = {
  root: { uid: 0, groups: [] },
  owner: { uid: 61_001, groups: [GROUP] },
  member: { uid: 61_002, groups: [GROUP] },
  reader: { uid: 61_003, groups: [] },
} as const;

export type User = keyof typeof USERS;

/** A machine with these users and a bus. Each has a home directory, and the umask 077. */
export class Machine implements Disposable {
  readonly #directory = temporaryDirectory();
  readonly path = this.#directory.path;
  readonly bus = `${this.path}/bus`;

  /** @param mode the mode of the bus, which belongs to the owner and the group */
  constructor(mode: number) {
    // The users may not enter the directories of root, where Deno and the checkout may be.
    installOllie(this.path);
    assert(new Deno.Command("chmod", { args: ["-R", "a+rX", this.path] }).outputSync().success);
    for (const [name, { uid }] of Object.entries(USERS)) this.#makeDirectory(name, uid, uid, 0o700);
    this.#makeDirectory("bus", USERS.owner.uid, GROUP, mode);
    this.#makeDirectory("shared", USERS.owner.uid, GROUP, mode);
  }

  #makeDirectory(name: string, uid: number, gid: number, mode: number): void {
    Deno.mkdirSync(`${this.path}/${name}`);
    Deno.chownSync(`${this.path}/${name}`, uid, gid);
    Deno.chmodSync(`${this.path}/${name}`, mode);
  }

  /** Returns the command that runs a script as a user. In it, `$bus` is the bus. */
  #command(user: User, script: string): string[] {
    const { uid, groups } = USERS[user];
    const ids = [`--reuid=${uid}`, `--regid=${uid}`, groups.length > 0 ? `--groups=${groups}` : "--clear-groups"];
    const home = `${this.path}/${user}`;
    const variables = [`HOME=${home}`, `DENO_DIR=${home}/cache`, `PATH=${this.path}:/usr/bin:/bin`, `bus=${this.bus}`];
    return ["setpriv", ...ids, "env", ...variables, `user=${user}`, "bash", "-ec", `umask 077; cd; ${script}`];
  }

  /** Runs a script as a user. */
  run(user: User, script: string) {
    return shell(this.#command(user, script).map((word) => `'${word.replaceAll("'", "'\\''")}'`).join(" "));
  }

  /** Runs a script that must succeed without a warning, and returns its output. */
  async succeed(user: User, script: string): Promise<string> {
    const { code, stdout, stderr } = await this.run(user, script);
    const warnings = stderr.split("\n").filter((line) => /cannot|denied|index|removed before/.test(line));
    assert.deepEqual({ code, warnings }, { code: 0, warnings: [] }, `${user}: ${script}\n${stdout}${stderr}`);
    return stdout;
  }

  /** Starts ollie as a user. */
  start(user: User, args: string, variables = ""): Running {
    return new Running(this.#command(user, `${variables} exec ollie ${args}`));
  }

  [Symbol.dispose](): void {
    this.#directory[Symbol.dispose]();
  }
}
