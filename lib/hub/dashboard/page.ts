/// <reference lib="dom" />
/**
 * The dashboard of a hub, which shows the events of its bus as they are published. This module connects the parts of
 * the page.
 *
 * @module
 */
import { millisecondsOf } from "../../bus/event/time.ts";
import { messageOf } from "../../internal/errors.ts";
import { drawChart, SECONDS } from "./chart.ts";
import { ClientPanel } from "./clients.ts";
import { Connection } from "./connection.ts";
import { beforeNextFrame, part, setText } from "./elements.ts";
import type { PageEvent } from "./events/ring.ts";
import { EventView } from "./events/view.ts";
import { enablePublisher, startPublisher } from "./publisher.ts";
import { Seconds } from "./rates.ts";
import { startShortcuts } from "./shortcuts.ts";
import { showNotice, showState, startStatus } from "./status.ts";
import { TopicTable } from "./topic_table.ts";
import { Topics } from "./topics.ts";
import { clockText, countText } from "./words.ts";
import { GroupPanel } from "./work/groups.ts";

/** Maximum number of topics: with their last events, they take 80 MB at most, and usually a tenth of that. */
const MAX_TOPICS = 20_000;

const received = part("received", HTMLElement);
const seconds = new Seconds(SECONDS, secondOf(Date.now()));
const topics = new Topics(MAX_TOPICS, secondOf(Date.now()));
let count = 0;
let keepsEvents = true;
let wasConnected = false;
let lostAt = "";
const drawFigures = beforeNextFrame(() => {
  drawChart(seconds.list());
  setText(received, countText(count));
});
const drawTopics = beforeNextFrame(() => {
  table.draw();
  view.showCount();
});

const table = new TopicTable(topics);
const view = new EventView(table, (...request) => connection.read(...request));

/** The repeated requests for the work groups and the clients. */
const polls = [new GroupPanel(() => connection.groups).poll, new ClientPanel().poll];

const connection = new Connection({
  state(state) {
    advance(Date.now());
    if (wasConnected && state.is !== "connected") lostAt = new Date().toLocaleTimeString("en-GB");
    wasConnected = state.is === "connected";
    showState(state);
    for (const poll of polls) {
      if (wasConnected) poll.begin();
      else poll.end();
    }
    enablePublisher(connection.canPublish);
  },
  began() {
    view.begin(keepsEvents);
    if (keepsEvents) readState();
  },
  event(event) {
    const { tense } = event;
    const now = Date.now();
    advance(now);
    count++;
    topics.add(event, tense === "live");
    if (tense !== "past") seconds.add(secondOf(tense === "live" ? now : millisecondsOf(event.time)));
    view.tail.add(event);
  },
  keepsNone() {
    keepsEvents = false;
  },
  missed() {
    showNotice(`Events may have been missed: the connection was lost at ${lostAt}, and the hub's bus keeps none.`);
  },
  gap(until) {
    const last = clockText(millisecondsOf(until), Date.now());
    showNotice(`Events are missing, the last from ${last}: they were removed before this page could have them.`);
  },
  forbidden(reason) {
    showNotice(`The hub refuses: ${reason}.`);
  },
  trouble(reason) {
    showNotice(`The hub says: ${reason}`);
  },
});

part("host", HTMLElement).textContent = location.host;
document.title = `Ollie on ${location.host}`;
part("clear", HTMLButtonElement).addEventListener("click", () => view.tail.clear());
startPublisher(connection);
startStatus(connection);
startShortcuts();
tick();

/** Reads the last event of each topic, since it may take long until a topic has a new one. */
async function readState(): Promise<void> {
  const add = (event: PageEvent) => {
    topics.add(event, false);
    return true;
  };
  try {
    await connection.read({ filters: [">"], from: "latest" }, add, new AbortController().signal);
    table.draw();
  } catch (error) {
    showNotice(
      `Topics appear with their next event, because the hub cannot report their last one: ${messageOf(error)}.`,
    );
  }
}

/** Draws the parts that change with time, at the start of every second. */
function tick(): void {
  const now = Date.now();
  advance(now);
  drawFigures();
  drawTopics();
  setTimeout(tick, 1010 - now % 1000);
}

function advance(now: number): void {
  topics.advance(secondOf(now));
  seconds.advance(secondOf(now), wasConnected);
}

function secondOf(milliseconds: number): number {
  return Math.floor(milliseconds / 1000);
}
