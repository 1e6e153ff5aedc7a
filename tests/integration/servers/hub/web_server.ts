/** nginx, Caddy or HAProxy as a process, which serves a hub with the configuration of docs/hub.md or examples/cluster. */
import { until } from "../../../support/deadline.ts";
import { Running } from "../../../support/ollie.ts";
import { freePort, isPortListening } from "../../../support/ports.ts";
import { parseExamples } from "../../../support/page.ts";

/** A certificate and its key, as paths. */
type Tls = readonly [cert: string, key: string];

/** Writes the configuration of a program, and returns the command that starts it. */
type Configure = (directory: string, port: number, example: string, tls?: Tls) => string[];

/** Writes a configuration of nginx with some lines in its `http` block, and returns the command that starts it. */
export function configureNginx(directory: string, lines: string): string[] {
  const folders = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
  const file = `${directory}/nginx.conf`;
  Deno.writeTextFileSync(
    file,
    `daemon off;
    master_process off;
    pid ${directory}/nginx.pid;
    error_log stderr;
    events {}
    http {
      access_log off;
      ${folders.map((name) => `${name}_temp_path ${directory}/${name};`).join("\n")}
      ${lines}
    }`,
  );
  return ["nginx", "-p", directory, "-e", "stderr", "-c", file];
}

const PROGRAMS = {
  nginx: (directory, port, example, tls) =>
    configureNginx(
      directory,
      `server {
        listen 127.0.0.1:${port}${tls === undefined ? "" : " ssl"};
        ${tls === undefined ? "" : `ssl_certificate ${tls[0]}; ssl_certificate_key ${tls[1]};`}
        # Many sites have such a rule for their files. It must not take the topics that end alike.
        location ~ \\.css$ { return 410; }
        ${example}
      }`,
    ),
  "nginx for a cluster": (directory, port, example) =>
    configureNginx(
      directory,
      example.replace("listen 80", `listen 127.0.0.1:${port}`).replace("10.0.0.11", "127.0.0.1")
        .replace(/server 10\..*/g, ""),
    ),
  caddy(directory, port, example, tls) {
    // Without TLS, the tests call it by its address.
    const site = tls === undefined ? `http://127.0.0.1:${port} {` : `example.org:${port} {\n  tls ${tls[0]} ${tls[1]}`;
    const file = `${directory}/Caddyfile`;
    Deno.writeTextFileSync(
      file,
      `{
        admin off
        auto_https off
        default_bind 127.0.0.1
      }
      ${example.replace("example.org {", site)}`,
    );
    const folders = ["XDG_DATA_HOME", "XDG_CONFIG_HOME"].map((name) => `${name}=${directory}/caddy`);
    return ["env", ...folders, "caddy", "run", "--config", file, "--adapter", "caddyfile"];
  },
  haproxy(directory, port, example) {
    const file = `${directory}/haproxy.cfg`;
    const local = example.replace("bind :80", `bind 127.0.0.1:${port}`).replace("10.0.0.11", "127.0.0.1");
    Deno.writeTextFileSync(file, `${local.replace(/server hub[23] .*/g, "")}\n`);
    return ["haproxy", "-f", file];
  },
} satisfies Record<string, Configure>;

/** The name of a web server's configuration. It begins with the program. */
export type WebServerName = keyof typeof PROGRAMS;

function readConfiguration(name: WebServerName): string {
  if (name === "nginx" || name === "caddy") {
    return parseExamples("docs/hub.md").find(({ language }) => language.startsWith(name))?.code ?? "";
  }
  const file = name === "haproxy" ? "haproxy.cfg" : "nginx.conf";
  return Deno.readTextFileSync(new URL(`../../../../examples/cluster/${file}`, import.meta.url));
}

/** A running web server. It is killed at the end of the block. */
export class WebServer implements AsyncDisposable {
  /** Its port on 127.0.0.1. */
  readonly port: number;
  /** The port of the hub that it serves, also on 127.0.0.1. The hub can start later. */
  readonly hubPort: number;
  readonly #running: Running;

  private constructor(port: number, hubPort: number, running: Running) {
    this.port = port;
    this.hubPort = hubPort;
    this.#running = running;
  }

  /**
   * Starts a web server and waits until it listens.
   *
   * @param name its configuration
   * @param directory The server keeps its files there.
   * @param tls the paths of a certificate and of its key, to speak TLS
   */
  static async start(name: WebServerName, directory: string, tls?: Tls): Promise<WebServer> {
    // The programs cannot choose a port themselves.
    const port = await freePort();
    const hubPort = await freePort();
    const example = readConfiguration(name);
    const running = new Running(PROGRAMS[name](directory, port, example.replace(":8080", `:${hubPort}`), tls));
    await until(name, () => isPortListening(port));
    return new WebServer(port, hubPort, running);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#running[Symbol.asyncDispose]();
  }
}
