/** The tests of the hub's protocol once more, on the transport `ws`. `deno task test` runs them on `deno`. */
import { useTransport } from "../../hub/transport.ts";

useTransport("ws");

await import("../../auth/access_test.ts");
await import("../../auth/login_test.ts");
await import("../../cli/commands/reuse_port_test.ts");
await import("../../hub/delivery/delivery_test.ts");
await import("../../hub/routes/cloud_event_test.ts");
await import("../../hub/routes/http_jobs_test.ts");
await import("../../hub/routes/http_test.ts");
await import("../../hub/routes/json_lines_test.ts");
await import("../../hub/routes/last_event_test.ts");
await import("../../hub/routes/publish_request_test.ts");
await import("../../hub/session/jobs_test.ts");
await import("../../hub/session/publisher_test.ts");
await import("../../hub/session/stored_events_test.ts");
await import("../../hub/via_test.ts");
await import("../../hub/wire_test.ts");
