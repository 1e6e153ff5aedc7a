/// <reference lib="dom" />
/**
 * The dashboard of a hub, which shows the events of its bus as they are published. This module lays out the page.
 *
 * @module
 */
import { useSignal } from "@preact/signals";
import { render } from "preact";
import { Chart } from "./chart.tsx";
import { Clients, ClientsButton } from "./clients.tsx";
import { LinkedEvent } from "./events/linked_event.tsx";
import { EventsPanel } from "./events/panel.tsx";
import { Login, User } from "./login.tsx";
import { PublishForm } from "./publisher.tsx";
import { Scheduled } from "./scheduled/panel.tsx";
import { SearchBar } from "./search_bar.tsx";
import { Shortcuts } from "./shortcuts.tsx";
import { isRefused } from "./state.ts";
import { Notice, Outage, Status } from "./status.tsx";
import { TopicTable } from "./topic_table.tsx";
import { Groups } from "./work/groups.tsx";

/** The page. Without a valid token, it has only the form for one, since each panel would look empty or outdated. */
function Page() {
  const showsClients = useSignal(false);
  return (
    <>
      <header class="still">
        <h1>
          <svg class="mark" viewBox="0 0 16 16" aria-hidden="true">
            <path d="M12.2 4.9A5.25 5.25 0 1 0 13.25 8" />
            <circle cx="12.6" cy="4.2" r="2" />
          </svg>
          Ollie
        </h1>
        {/* On the right, its button would lie under the Close of a dialog. */}
        <User />
        <span class="host note cut">{location.host}</span>
        <Status />
        {!isRefused.value && <ClientsButton isOpen={showsClients} />}
        {!isRefused.value && <Shortcuts />}
      </header>
      <div class="banners still">
        <Login />
        <Outage id="outage" />
        {!isRefused.value && <Notice />}
      </div>
      {!isRefused.value && (
        <>
          <SearchBar />
          <main>
            <Chart />
            <div class="hub still">
              <Groups />
              <Scheduled />
              {showsClients.value && <Clients />}
            </div>
            <TopicTable />
            <EventsPanel />
            <PublishForm />
          </main>
          <LinkedEvent />
        </>
      )}
    </>
  );
}

document.title = `Ollie on ${location.host}`;
document.body.replaceChildren();
render(<Page />, document.body);
