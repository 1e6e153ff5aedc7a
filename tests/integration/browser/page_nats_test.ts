/** The tests of the dashboard again, on NATS. The others need backdated events, stored attempts or a local disk. */
import { stores } from "./stores.ts";

stores.override = "nats";
for (const name of ["test", "keys_test", "past_test", "links_test", "groups_test", "scheduled_test"]) {
  await import(`./page_${name}.ts`);
}
