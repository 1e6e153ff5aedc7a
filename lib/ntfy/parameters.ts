/**
 * The parameters of a request of ntfy. A client may send each as a header or in the URL, by several names.
 *
 * @see https://docs.ntfy.sh/publish/#list-of-all-parameters
 * @module
 */
import { decodeHeader } from "../serving/http_event.ts";

/** The names of each parameter, in lower case. A client may also write `x-` before any of them. */
const NAMES = {
  message: ["message", "m"],
  title: ["title", "t", "ti"],
  priority: ["priority", "prio", "p"],
  tags: ["tags", "tag", "ta"],
  delay: ["delay", "at", "in"],
  click: ["click"],
  icon: ["icon"],
  attach: ["attach", "a"],
  markdown: ["markdown", "md"],
  actions: ["actions", "action"],
  filename: ["filename", "file", "f"],
  email: ["email", "e-mail", "mail", "e"],
  call: ["call"],
  cache: ["cache"],
  template: ["template", "tpl"],
  poll: ["poll", "po"],
  since: ["since", "si"],
  scheduled: ["scheduled", "sched"],
  id: ["id"],
} as const satisfies Readonly<Record<string, readonly string[]>>;

/** The name of a parameter. */
export type ParameterName = keyof typeof NAMES;

/** Reads the parameters of one request. */
export class Parameters {
  readonly #headers: Headers;
  readonly #query: URLSearchParams;

  /** @param request any request */
  constructor({ headers, url }: Request) {
    this.#headers = headers;
    this.#query = new URL(url).searchParams;
  }

  /** Returns the value of a parameter; `undefined` if it is missing or empty. */
  get(name: ParameterName): string | undefined {
    for (const spelt of NAMES[name]) {
      const header = this.#headers.get(`x-${spelt}`) ?? this.#headers.get(spelt);
      const value = header === null ? this.#query.get(spelt) ?? this.#query.get(`x-${spelt}`) : decodeHeader(header);
      if (value) return value.trim();
    }
    return undefined;
  }

  /** Whether a parameter is `1`, `yes` or `true`. */
  isOn(name: ParameterName): boolean {
    return /^(1|yes|true)$/i.test(this.get(name) ?? "");
  }
}
