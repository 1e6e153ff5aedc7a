/**
 * A process that subscribes by a `Spoke`, and prints lines of JSON: `{"ready":true}`, `{"id":ID}` for each event,
 * `{"gap":TEXT}`. Its arguments are the hub's URL and a filter.
 */
import { Spoke } from "../../lib/spoke/mod.ts";

const [url, filter] = Deno.args;
const spoke = new Spoke(url);
spoke.addEventListener("__missed", ({ detail }) => console.log(JSON.stringify({ gap: detail.reason })));
spoke.addEventListener("__error", ({ detail }) => console.error(detail.reason));
spoke.addEventListener(filter, ({ id }) => console.log(JSON.stringify({ id })));
await spoke.ready;
console.log(JSON.stringify({ ready: true }));
