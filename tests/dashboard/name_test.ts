import assert from "node:assert/strict";
import { splitName } from "../../lib/dashboard/format.ts";

Deno.test("splitName keeps the last segments of a long name, or its last characters", () => {
  const names = {
    "session.77d1.agent.2.state": ["session.77d1.agent", ".2.state"],
    "message.sent:conv-123": ["message.sent", ":conv-123"],
    "sensor.hall-1.temperature": ["sensor.hall-1", ".temperature"],
    "short.name": ["short.name", ""],
    [`${"a".repeat(20)}😀😀😀😀😀😀😀😀😀`]: [`${"a".repeat(20)}😀`, "😀".repeat(8)],
  };
  for (const [name, parts] of Object.entries(names)) assert.deepEqual(splitName(name), parts);
});
