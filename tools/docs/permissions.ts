/**
 * The table that `deno task permissions` prints, and of which docs/sandbox.md shows some rows.
 * `tests/integration/docs/permissions_test.ts` checks that the flags suffice, and that each is needed.
 *
 * @module
 */

/** A command line and the permissions that it needs. */
export interface PermissionCase {
  /** The arguments after `ollie`. */
  readonly args: string;
  /** Permissions of the command once it has begun, however it was started, and of its worker, if it has one. */
  readonly retained: string;
  /** The fewest flags that `deno run` needs for it, in the checkout: values by the names of the flags. */
  readonly flags: Readonly<Record<string, string>>;
}

/** The rows of the table. In the checkout, `lib` holds the modules that are loaded when they are asked for. */
export const PERMISSION_CASES: readonly PermissionCase[] = [
  {
    args: "pub /tmp/a color",
    retained: "read and write files",
    flags: { read: "/tmp/a", write: "/tmp/a" },
  },
  {
    args: "sub /tmp/a",
    retained: "read and write files",
    flags: { read: "lib,/tmp/a" },
  },
  {
    args: "sub --cursor /home/me/seen /tmp/a",
    retained: "read and write files",
    flags: { read: "lib,/tmp/a,/home/me", write: "/home/me" },
  },
  {
    args: "sub -H unix:/run/ollie",
    retained: "read and write files, and use the network",
    flags: { read: "lib,/run/ollie", write: "/run/ollie", net: "unix:/run/ollie" },
  },
  {
    args: "sub -H tcp:HOST:5640",
    retained: "use the network",
    flags: { read: "lib", net: "HOST:5640" },
  },
  {
    args: "sub -H ws://HOST:8080",
    retained: "use the network",
    flags: { read: "lib", net: "HOST:8080" },
  },
  {
    args: "sub -H nats://HOST:4222/app",
    retained: "use the network",
    flags: { read: "lib", net: "HOST:4222" },
  },
  {
    args: "sub -H redis://HOST:6379/app",
    retained: "use the network",
    flags: { read: "lib", net: "HOST:6379" },
  },
  {
    args: "sub -H iroh://SECRET@ENDPOINT",
    retained: "nothing; its library uses the network all the same",
    flags: { read: "lib,/usr/bin/ldd", ffi: "", env: "NAPI_RS_NATIVE_LIBRARY_PATH,NAPI_RS_FORCE_WASI" },
  },
  {
    args: "9p -a unix:/run/ollie read stats",
    retained: "read and write files, and use the network",
    flags: { read: "lib,/run/ollie", write: "/run/ollie", net: "unix:/run/ollie" },
  },
  {
    args: "serve9p --listen unix:/run/ollie /tmp/a",
    retained:
      "read and write files, to remove the socket; its worker: read and write `/tmp/a`, and listen at the socket",
    flags: { read: "lib,/tmp/a,/run", write: "/tmp/a,/run", net: "" },
  },
  {
    args: "serve9p --listen tcp:5640 /tmp/a",
    retained: "nothing; its worker: read and write `/tmp/a`, and use `127.0.0.1:5640`",
    flags: { read: "lib,/tmp/a", write: "/tmp/a", net: "127.0.0.1:5640" },
  },
  {
    args: "hub --listen 8080 /tmp/a",
    retained: "nothing; its worker: read and write `/tmp/a`, and use `127.0.0.1:8080`",
    flags: { read: "lib,/tmp/a", write: "/tmp/a", net: "127.0.0.1:8080" },
  },
  {
    args: "hub --listen 8080 --tokens /home/me/tokens /tmp/a",
    retained:
      "read files, to notice a change of the tokens; its worker: read and write `/tmp/a`, and use `127.0.0.1:8080`",
    flags: { read: "lib,/tmp/a,/home/me", write: "/tmp/a", net: "127.0.0.1:8080" },
  },
  {
    args: "hub --listen 8080 --9p 5640 --mqtt 1883 /tmp/a",
    retained: "nothing; its worker: read and write `/tmp/a`, and use these three ports of `127.0.0.1`",
    flags: { read: "lib,/tmp/a", write: "/tmp/a", net: "127.0.0.1:8080,127.0.0.1:5640,127.0.0.1:1883" },
  },
  {
    args: "hub --iroh --listen 8080 /tmp/a",
    retained:
      "nothing; its worker: as without `--iroh`; the native library of Iroh, outside the worker, still uses the network",
    flags: {
      read: "lib,/tmp/a,/usr/bin/ldd",
      write: "/tmp/a",
      net: "127.0.0.1:8080",
      ffi: "",
      env: "NAPI_RS_NATIVE_LIBRARY_PATH,NAPI_RS_FORCE_WASI",
    },
  },
  {
    args: "hub --listen 8080 sqlite:/home/me/bus.db",
    retained: "nothing; its worker: read and write the files of the database, and use `127.0.0.1:8080`",
    flags: { read: "lib,/home/me", write: "/home/me", net: "127.0.0.1:8080" },
  },
  {
    args: "token add /home/me/tokens alice --all",
    retained: "read and write files",
    flags: { read: "lib,/home/me", write: "/home/me" },
  },
  {
    args: "link /tmp/b ws://HOST:8080",
    retained: "read and write files, and use the network",
    flags: { read: "lib,/tmp/b", write: "/tmp/b", net: "HOST:8080" },
  },
  {
    args: "move /tmp/b sqlite:/home/me/bus.db",
    retained: "read and write files",
    flags: { read: "", write: "/tmp/b,/home/me" },
  },
  {
    args: "work -g all /tmp/a -- cat",
    retained: "start programs, and call the C library; its worker: read and write `/tmp/a`",
    flags: { read: "lib,/tmp/a", write: "/tmp/a", run: "", ffi: "" },
  },
  {
    args: "prune --keep 1 /tmp/a",
    retained: "read and write files",
    flags: { read: "lib,/tmp/a", write: "/tmp/a" },
  },
  {
    args: "backup sqlite:/home/me/bus.db /home/me/backup.db",
    retained: "read and write files",
    flags: { read: "lib,/home/me", write: "/home/me" },
  },
  {
    args: "completions bash",
    retained: "nothing",
    flags: { read: "lib" },
  },
];

/**
 * Formats permissions as `--allow-*` flags.
 *
 * @param flags values by the names of the flags; an empty one stands for all
 */
export function formatFlags(flags: PermissionCase["flags"]): string[] {
  return Object.entries(flags).map(([name, value]) => `--allow-${name}${value === "" ? "" : `=${value}`}`);
}

/** Formats the table in Markdown. */
export function formatPermissionTable(): string {
  const rows = PERMISSION_CASES.map(({ args, retained, flags }) =>
    `| \`ollie ${args}\` | ${retained} | \`${formatFlags(flags).join(" ")}\` |`
  );
  return [
    "| command | after startup, it may | flags that it needs from source, as a user other than root |",
    "| --- | --- | --- |",
    ...rows,
  ].join("\n");
}

if (import.meta.main) console.log(formatPermissionTable());
