/// <reference lib="dom" />
/**
 * The clients of the hub: how each is connected, what it receives, and how far it is behind. A button in the head of
 * the page has their number, and opens the list.
 *
 * @module
 */
import type { ConnectionStatus } from "../../serving/connection_status.ts";
import { made, part, setName, setText } from "./elements.ts";
import { ownAccess } from "./own_access.ts";
import { Poll } from "./poll.ts";
import { agoText, countText, things } from "./words.ts";

/** Time between two requests for the clients, in milliseconds: while the list is open, and while it is closed. */
const LOOK_MS = 2000;
const COUNT_MS = 5000;

/** Maximum number of clients in the list. */
const ROWS = 200;

/** Delay from which on a client is slow, in milliseconds. */
const SLOW_MS = 1000;

/** Classes of the cells after the name. A phone has no room for the minor ones. */
const CELLS = ["minor", "filters", "number minor", "number"];

const button = part("clients-button", HTMLButtonElement);
const panel = part("clients-panel", HTMLElement);
const note = part("clients-note", HTMLElement);
const body = part("clients", HTMLTableSectionElement);

/** The list of clients, and the button that opens it. */
export class ClientPanel {
  /** Asks for the clients. */
  readonly poll = new Poll(() => this.#look());

  constructor() {
    button.addEventListener("click", () => {
      panel.hidden = !panel.hidden;
      button.setAttribute("aria-expanded", String(!panel.hidden));
      this.poll.now();
    });
  }

  /** Asks for the clients. Returns the time until the next request. */
  async #look(): Promise<number> {
    try {
      const { clients } = await ownAccess();
      button.hidden = clients === undefined;
      if (clients === undefined) panel.hidden = true;
      else setText(button, things(clients, "client"));
      if (!panel.hidden) draw(await (await fetch("connections")).json());
    } catch {
      // The connection reports what is wrong with the hub.
    }
    return panel.hidden ? COUNT_MS : LOOK_MS;
  }
}

function draw(clients: readonly ConnectionStatus[]): void {
  const isSlow = ({ behindMs }: ConnectionStatus) => Number(behindMs >= SLOW_MS);
  // Slow clients come first, and the others follow in the order in which they have connected.
  const shown = clients.toSorted((a, b) => isSlow(b) - isSlow(a)).slice(0, ROWS);
  setText(note, shown.length < clients.length ? `${countText(clients.length)}; ${countText(ROWS)} shown` : "");
  while (body.rows.length > shown.length) body.deleteRow(-1);
  shown.forEach((client, at) => drawRow(body.rows[at] ?? newRow(), client));
}

function newRow(): HTMLTableRowElement {
  const row = made("tr");
  const header = made("th");
  header.scope = "row";
  header.append(made("span"));
  row.append(header, ...CELLS.map((className) => made("td", className)));
  body.append(row);
  return row;
}

function drawRow(row: HTMLTableRowElement, client: ConnectionStatus): void {
  const { id, name = id, kind, filters, groups, behindMs, since } = client;
  const [header, ...cells] = row.cells;
  if (header.firstElementChild instanceof HTMLElement) setName(header.firstElementChild, name);
  const wanted = [...filters, ...groups.map((group) => `work:${group}`)].join(" ");
  const age = agoText(Date.now() - Date.parse(since));
  const texts = [kind, wanted, age, behindMs < SLOW_MS ? "" : agoText(behindMs)];
  texts.forEach((text, at) => setText(cells[at], text));
  if (cells[1].title !== wanted) cells[1].title = wanted;
}
