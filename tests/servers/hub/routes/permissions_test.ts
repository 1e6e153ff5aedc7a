/** Who may use each HTTP operation of a hub. `permission_table.ts` explains the columns and the cells. */
import assert from "node:assert/strict";
import { reply } from "../../../../lib/core/bus/request.ts";
import { ALL_PERMISSIONS } from "../../../../lib/servers/auth/access.ts";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import {
  sendAndWait,
  sendBeforeChange,
  sendDuringCall,
  sendDuringLogin,
  sendDuringRead,
  sendDuringSecondCheck,
  sendRequest,
  sendWithSlowBody,
} from "../../auth/permission_requests.ts";
import {
  GROUP,
  listFullRows,
  ONLY_GROUP,
  ONLY_TOPICS,
  SECRET,
  type Section,
  testTable,
} from "../../auth/permission_table.ts";
import { awaitReady } from "../../../support/reading.ts";
import { LocalHub } from "../local_hub.ts";
import { fetchOperations } from "./operations.ts";

const ALL_TOPICS = { filters: { subscribe: [">"] } };
const ANNOUNCEMENT = { topic: "ollie.job.g.done", ann: ALL_TOPICS, bob: { subscribe: ["ollie.job.g.done"] } };

/** Sends a request, and answers it once it is published. Without `send`, the token changes before the answer. */
function sendAndAnswer(send?: Section["send"]): Section["send"] {
  return async (scene, request) => {
    const requests = scene.use(await awaitReady(scene.bus.subscribe(scene.values.topic)));
    const answering = Array.fromAsync(requests, async (event) => {
      if (send === undefined) await scene.interrupt();
      await reply(scene.bus, event, SECRET);
    });
    const response = await (send ?? sendRequest)(scene, request);
    await requests.return();
    await answering;
    return response;
  };
}

// request | no token | other user | revoked | narrowed | right token
const SECTIONS: Section[] = [{
  name: "only if the operation needs one",
  send: sendDuringLogin,
  rows: `
    GET /              | 200 | 200 | 200 | 200        | 200
    GET /page/icon.svg | 200 | 200 | 200 | 200        | 200
    GET /page/page.css | 200 | 200 | 200 | 200        | 200
    GET /page/page.js  | 200 | 200 | 200 | 200        | 200
    GET /spoke.js      | 200 | 200 | 200 | 200        | 200
    GET /openapi.json  | 200 | 200 | 200 | 200        | 200
    GET /healthz       | 200 | 200 | 200 | 200        | 200
    GET /readyz        | 200 | 200 | 200 | 200        | 200
    GET /pub/{topic}   | 405 | 405 | 405 | 405        | 405
    DELETE /login      | 204 | 204 | 204 | 204        | 204
    POST /login        | 401 | 204 | 401 | 204 cookie | 204 cookie
    GET /access        | 401 | 200 | 401 | 200 shows  | 200 shows`,
}, {
  name: "for all permissions",
  send: sendDuringLogin,
  ann: ALL_PERMISSIONS,
  has: ["job"],
  rows: `
    GET /metrics     | 401 | 403 | 401 | 403 | 200 shows
    GET /connections | 401 | 403 | 401 | 403 | 200`,
}, {
  name: "for the figures of the whole bus",
  send: sendDuringLogin,
  ann: ALL_PERMISSIONS,
  has: ["event"],
  secrets: ['"clients"', '"storage"'],
  rows: `GET /access | - | 200 | - | - | 200 shows`,
}, {
  name: "for the groups that it reports",
  send: sendDuringLogin,
  bob: ALL_TOPICS,
  has: ["job"],
  rows: `
    GET /metrics     | - | 200 | - | - | -
    GET /connections | - | 403 | - | - | -`,
}, {
  name: "while the body arrives",
  send: sendWithSlowBody,
  rows: `
    POST /pub/{topic}                                                         | 401 | 403 | 401 | 403 | 200 published
    POST /pub/{topic}?due=2099-01-01T00:00Z                                   | 401 | 403 | 401 | 403 | 200 scheduled
    POST /pub ce-type:{topic}                                                 | 401 | 403 | 401 | 403 | 200 published
    POST /pub content-type:application/jsonl < {"topic":"news","payload":"x"} | 401 | 403 | 401 | 403 | 200 published`,
}, {
  name: "while the body arrives",
  send: sendAndAnswer(sendWithSlowBody),
  rows: `POST /request/{topic} | 401 | 403 | 401 | 403 | 200 shows published`,
}, {
  // The answer is in the client's inbox, which each valid token may read.
  name: "while the request waits for its answer",
  send: sendAndAnswer(),
  ann: { publish: ["news"] },
  rows: `POST /request/{topic} | 401 | 403 | 401 published | 200 shows published | 200 shows published`,
}, {
  name: "once more after its check at the end of the body",
  send: sendDuringSecondCheck,
  bob: ONLY_GROUP,
  has: ["lease"],
  rows: `
    POST /pub/{topic}             | - | - | 401 | 403 | -
    POST /work/{group}/{job}/done | - | - | 401 | 404 | -`,
}, {
  // A refused client must not make the hub read a body or the bus. This bus keeps no events.
  name: "before it finds another fault",
  send: sendDuringLogin,
  has: ["lease"],
  rows: `
    POST /pub/{topic} content-encoding:br < x            | - | 403 | - | - | 415
    POST /request/{topic} content-encoding:br < x        | - | 403 | - | - | 415
    POST /work/{group}/drop content-encoding:br < x      | - | 403 | - | - | 415
    POST /work/{group}/{job}/log content-encoding:br < x | - | 403 | - | - | 415
    POST /work/{group}?format=cloudevents&payload=base64 | - | 403 | - | - | 400
    GET /last/{topic}                                    | - | 403 | - | - | 501`,
}, {
  name: "while the request waits for an event",
  send: sendAndWait,
  rows: `
    GET /sub/{filter}?limit=1                 | 401 | 403 | 200 | 200 | 200 shows
    GET /sub?topic=chat&topic={topic}&limit=1 | 401 | 403 | 200 | 200 | 200 shows`,
}, {
  name: "while the bus reads",
  send: sendDuringRead,
  has: ["event"],
  rows: `
    GET /history/{filter} | 401 | 403 | 503 | 503 | 200 shows
    GET /last/{topic}     | 401 | 403 | 401 | 403 | 200 shows`,
}, {
  name: "while the request waits for a first event",
  send: sendAndWait,
  has: ["store"],
  rows: `GET /last/{topic} prefer:wait=300 | - | 403 | 404 | 404 | 200 shows`,
}, {
  name: "while the bus finds its identity",
  send: sendDuringCall(({ bus }) => bus, "identity"),
  has: ["job"],
  rows: `
    GET /sub/{filter}?format=cloudevents&wait=0&since=2020-01-01 | - | - | 401 | 403 | -
    POST /work/{group}?filter=mail.*&format=cloudevents          | - | - | 401 | 403 | -`,
}, {
  name: "for a private event that its filter matches",
  send: sendDuringLogin,
  topic: "direct:ann",
  ann: ALL_TOPICS,
  bob: ALL_PERMISSIONS,
  has: ["event", "schedule"],
  rows: `
    GET /sub/>?replay=all&wait=0   | - | 200 | - | - | 200 shows
    GET /history/>                 | - | 200 | - | - | 200 shows
    GET /last/{topic}              | - | 403 | - | - | 200 shows
    GET /later/event?id={schedule} | - | 404 | - | - | 200 shows`,
}, {
  // An announcement shows the event of its job. Only a client that may read all topics gets one that names none.
  name: "for a stored announcement that its filter matches",
  send: sendDuringLogin,
  ...ANNOUNCEMENT,
  has: ["event"],
  rows: `
    GET /sub/{filter}?replay=all&wait=0 | - | 200 | - | - | 200 shows
    GET /history/{filter}               | - | 200 | - | - | 200 shows
    GET /last/{topic}                   | - | 404 | - | - | 200 shows
    GET /last/{topic} prefer:wait=1     | - | 404 | - | - | -`,
}, {
  name: "for the payload of a private schedule",
  send: sendDuringLogin,
  topic: "direct:ann",
  bob: ALL_PERMISSIONS,
  has: ["schedule"],
  secrets: ["s3cret"],
  rows: `GET /later/page | - | 200 | - | - | 200 shows`,
}, {
  // A schedule belongs to its author, whatever her permissions are now.
  name: "for the author of a schedule",
  send: sendDuringLogin,
  bob: ONLY_TOPICS,
  has: ["schedule"],
  rows: `
    GET /later                            | 401 | 200 | 401 | 200 shows       | 200 shows
    GET /later/page                       | 401 | 200 | 401 | 200 shows       | 200 shows
    GET /later/event?id={schedule}        | 401 | 404 | 401 | 200 shows       | 200 shows
    DELETE /later?id={schedule}           | 401 | 404 | 401 | 204 unscheduled | 204 unscheduled
    DELETE /later?topic={topic}&key={key} | 401 | 404 | 401 | 204 unscheduled | 204 unscheduled`,
}, {
  name: "for the group",
  send: sendDuringLogin,
  bob: ONLY_TOPICS,
  has: ["job"],
  rows: `
    GET /work                                      | 401 | 200 | 401 | 200       | 200 shows
    GET /work/{group}                              | 401 | 403 | 401 | 403       | 200 shows
    GET /work/{group}/job?id={id}                  | 401 | 403 | 401 | 200 shows | 200 shows
    GET /work/nothing/job?id={id}                  | -   | 403 | -   | -         | -
    GET /work/{group}/payload?id={id}              | 401 | 403 | 401 | 403       | 200 shows
    POST /work/{group}?filter=mail.*               | 401 | 403 | 401 | 403       | 200 shows running
    POST /work/{group}/pause                       | 401 | 403 | 401 | 403       | 204 paused
    POST /work/{group}/remove-filter?filter=mail.* | 401 | 403 | 401 | 403       | 204 unfiltered dropped
    DELETE /work/{group}                           | 401 | 403 | 401 | 403       | 204 deleted`,
}, {
  name: "for the group of a running job",
  send: sendDuringLogin,
  bob: ONLY_TOPICS,
  has: ["lease", "pause"],
  rows: `
    GET /work/{group}/workers | 401 | 403 | 401 | 403 | 200 shows
    POST /work/{group}/resume | 401 | 403 | 401 | 403 | 204 resumed`,
}, {
  name: "for the topic of a job",
  send: sendDuringLogin,
  bob: ONLY_GROUP,
  has: ["lease"],
  rows: `
    GET /work/{group}                              | - | 200 | - | - | -
    GET /work/{group}?search=s3                    | - | 200 | - | - | 200 shows
    GET /work/{group}/workers                      | - | 200 | - | - | -
    GET /work/{group}/job?id={id}                  | - | 404 | - | - | -
    GET /work/{group}/payload?id={id}              | - | 404 | - | - | -
    POST /work/{group}?filter={topic}              | - | 403 | - | - | -
    POST /work/{group}/remove-filter?filter=mail.* | - | 403 | - | - | -
    POST /work/{group}/{job}/done                  | - | 404 | - | - | -`,
}, {
  name: "for the topic of a dead job",
  send: sendDuringLogin,
  bob: ONLY_GROUP,
  has: ["dead job"],
  rows: `
    POST /work/{group}/drop < *     | - | 200 | - | - | 200 dropped
    POST /work/{group}/retry < {id} | - | 200 | - | - | -`,
}, {
  name: "for a private dead job, which even a full token cannot see",
  send: sendDuringLogin,
  jobTopic: "direct:ann",
  bob: ALL_PERMISSIONS,
  has: ["dead job"],
  secrets: ["s3cret", "direct:ann"],
  rows: `
    GET /work/{group}                 | - | 200 | - | - | 200 shows
    GET /work/{group}/job?id={id}     | - | 404 | - | - | 200 shows
    GET /work/{group}/payload?id={id} | - | 404 | - | - | 200 shows
    POST /work/{group}/drop < *       | - | 200 | - | - | 200 dropped
    POST /work/{group}/retry < *      | - | 200 | - | - | 200 waiting`,
}, {
  name: "for the texts of a worker",
  send: sendDuringLogin,
  bob: ONLY_TOPICS,
  has: ["dead job"],
  secrets: ["host-9", "the output", "the reason"],
  rows: `GET /work/{group}/job?id={id} | - | - | - | 200 | 200 shows`,
}, {
  name: "for the name of a worker",
  send: sendDuringLogin,
  bob: ONLY_TOPICS,
  has: ["lease"],
  secrets: ["host-9"],
  rows: `GET /work/{group}/job?id={id} | - | - | - | 200 | 200 shows`,
}, {
  name: "while the bus lists the jobs",
  send: sendDuringCall(({ bus }) => bus.groups, "jobs"),
  bob: ONLY_TOPICS,
  has: ["job"],
  rows: `GET /work/{group}?search=s3 | - | - | 401 | 403 | -`,
}, {
  name: "while the id of a waiting job arrives",
  send: sendWithSlowBody,
  bob: ONLY_TOPICS,
  has: ["job"],
  rows: `POST /work/{group}/cancel < {id} | 401 | 403 | 401 | 403 | 200 cancelled`,
}, {
  name: "while the id of a dead job arrives",
  send: sendWithSlowBody,
  bob: ONLY_TOPICS,
  has: ["dead job"],
  rows: `
    POST /work/{group}/retry < {id} | 401 | 403 | 401 | 403 | 200 waiting
    POST /work/{group}/drop < {id}  | 401 | 403 | 401 | 403 | 200 dropped`,
}, {
  name: "while the action on a job arrives",
  send: sendWithSlowBody,
  bob: ONLY_TOPICS,
  has: ["lease"],
  rows: `
    POST /work/{group}/{job}/done            | 401 | 403 | 401 | 403 | 204 done
    DELETE /work/{group}/{job}               | 401 | 403 | 401 | 403 | 204 done
    POST /work/{group}/{job}/retry?delay=1h  | 401 | 403 | 401 | 403 | 204 retrying
    POST /work/{group}/{job}/fail            | 401 | 403 | 401 | 403 | 204 dead
    POST /work/{group}/{job}/release         | 401 | 403 | 401 | 403 | 204 waiting
    POST /work/{group}/{job}/extend?lease=2h | 401 | 403 | 401 | 403 | 204 leased
    POST /work/{group}/{job}/log < text      | 401 | 403 | 401 | 403 | 204 logged`,
}];

for (const [lost, bob] of [["group", ONLY_TOPICS], ["topic", ONLY_GROUP]] as const) {
  SECTIONS.push({
    name: `for the ${lost} while the request waits for a job`,
    send: sendAndWait,
    bob,
    has: ["job", "pause"],
    rows: `POST /work/{group}?filter=mail.*&wait=300 | - | - | 204 resumed | 204 resumed | 200 shows resumed running`,
  }, {
    name: `for the ${lost} while the client has the job`,
    send: sendBeforeChange,
    bob,
    has: ["job"],
    rows: `POST /work/{group}?filter=mail.* | - | - | 200 shows waiting | 200 shows waiting | 200 shows`,
  });
}

// Only all permissions together make an operator.
for (const [missing, change] of [["other groups", { work: [GROUP] }], ["link", { link: false }]] as const) {
  SECTIONS.push({
    name: `for all permissions, of which it lacks only ${missing}`,
    send: sendDuringLogin,
    bob: { ...ALL_PERMISSIONS, ...change },
    has: ["schedule"],
    rows: `
      GET /connections               | - | 403 | - | - | -
      GET /later                     | - | 200 | - | - | -
      GET /later/page                | - | 200 | - | - | -
      GET /later/event?id={schedule} | - | 404 | - | - | -
      DELETE /later?id={schedule}    | - | 404 | - | - | -`,
  });
}

testTable("a hub", serveHub, SECTIONS);

Deno.test("the table of permissions has a full row for each operation of a hub", async () => {
  await using hub = await LocalHub.start();
  const rows = new Set(listFullRows(SECTIONS).map((request) => /^\w+ [^ ?]+/.exec(request)?.[0]));
  const operations = new Set((await fetchOperations(hub.url)).map(({ method, path }) => `${method} ${path}`));
  assert.deepEqual(rows, operations);
});
