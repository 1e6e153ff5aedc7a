/** The tests of the hub's protocol once more, on the transport `ws`. By themselves, they run on `deno`. */
import { useTransport } from "../../../servers/hub/transport.ts";

useTransport("ws");

await import("../../../servers/auth/access_test.ts");
await import("../../../servers/auth/origin_policy_test.ts");
await import("../../../servers/auth/login_test.ts");
await import("../../../slow/cli/commands/reuse_port_test.ts");
await import("../../../servers/hub/delivery/delivery_test.ts");
await import("../../../servers/hub/routes/cloud_event_test.ts");
await import("../../../servers/hub/routes/http_jobs_test.ts");
await import("../../../servers/hub/routes/http_test.ts");
await import("../../../servers/hub/routes/json_lines_test.ts");
await import("../../../servers/hub/routes/last_event_test.ts");
await import("../../../servers/hub/routes/publish_request_test.ts");
await import("../../../servers/hub/session/jobs_test.ts");
await import("../../../servers/hub/session/publisher_test.ts");
await import("../../../servers/hub/session/stored_events_test.ts");
await import("../../../servers/hub/via_test.ts");
await import("../../../servers/hub/wire_test.ts");
await import("../../../slow/servers/auth/access_test.ts");
await import("./delivery/delivery_test.ts");
await import("./session/jobs_test.ts");
