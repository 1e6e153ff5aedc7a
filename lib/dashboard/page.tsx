/// <reference lib="dom" />
/**
 * The dashboard of a hub, which shows the events of its bus as they are published. This module lays out the page.
 *
 * @module
 */
import { useSignal } from "@preact/signals";
import { render } from "preact";
import { Chart } from "./chart.tsx";
import { Clients, ClientsButton, useAccessInfo } from "./clients.tsx";
import { EventsPanel } from "./events/panel.tsx";
import { PublishForm } from "./publisher.tsx";
import { Scheduled } from "./scheduled/panel.tsx";
import { SearchBar } from "./search_bar.tsx";
import { Shortcuts } from "./shortcuts.tsx";
import { Login, Notice, Outage, Status } from "./status.tsx";
import { TopicTable } from "./topic_table.tsx";
import { Groups } from "./work/groups.tsx";

function Page() {
  const showsClients = useSignal(false);
  const { clients, storage, outage } = useAccessInfo(showsClients.value) ?? {};
  return (
    <>
      <header>
        <h1>
          <svg class="mark" viewBox="0 0 16 16" aria-hidden="true">
            <path d="M12.2 4.9A5.25 5.25 0 1 0 13.25 8" />
            <circle cx="12.6" cy="4.2" r="2" />
          </svg>
          Ollie
        </h1>
        <span class="host note cut">{location.host}</span>
        <Status />
        {clients !== undefined && <ClientsButton count={clients} isOpen={showsClients} />}
        <Shortcuts />
      </header>
      <Login />
      <Outage reported={outage} />
      <Notice />
      <SearchBar />
      <main>
        <Chart storage={storage} />
        <div class="hub">
          <Groups />
          <Scheduled />
          {clients !== undefined && showsClients.value && <Clients />}
        </div>
        <TopicTable />
        <EventsPanel />
        <PublishForm />
      </main>
    </>
  );
}

document.title = `Ollie on ${location.host}`;
document.body.replaceChildren();
render(<Page />, document.body);
