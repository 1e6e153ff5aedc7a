/** A name that a user chose cannot widen the permissions of a token. */
import assert from "node:assert/strict";
import * as fc from "fast-check";
import { checkTopic, typeAndIdToTopic } from "../../lib/core/event/topic.ts";
import { tryOrUndefined } from "../../lib/platform/runtime/errors.ts";
import { Access } from "../../lib/servers/auth/access.ts";
import { parsePermissions } from "../../lib/servers/auth/tokens.ts";
import { formatPermissions } from "../../lib/spoke/mod.ts";

Deno.test("formatPermissions writes each kind of permission", () => {
  const filters = { publish: ["a.*"], subscribe: [">"], schedule: ["c:*"] };
  assert.equal(
    formatPermissions({ publish: ["a"], subscribe: ["b"], schedule: ["c"], filters, work: ["g"], link: true }).join(
      " ",
    ),
    "pub=a pub=a.* sub=b sub=> schedule=c schedule=c:* work=g link",
  );
  assert.deepEqual(formatPermissions({ work: true }), ["work=*"]);
  assert.deepEqual(formatPermissions({ publish: ["a"], priority: 5 }), ["pub=a", "priority=5"]);
  assert.deepEqual(formatPermissions({ link: false }), []);
});

Deno.test("formatPermissions refuses a permission of the wrong type or range", () => {
  const mistakes: object[] = [
    { publish: "chat" },
    { publish: ["chat", 7] },
    { filters: { publish: "chat" } },
    { filters: { read: ["chat"] } },
    { priority: 101 },
    { work: "mail" },
    { work: ["*"] },
    { link: "false" },
  ];
  for (const permissions of mistakes) {
    assert.throws(
      () => formatPermissions(permissions),
      { code: "invalid", message: /option/ },
      JSON.stringify(permissions),
    );
  }
});

Deno.test("formatPermissions and Access refuse a name that would allow more than itself", () => {
  for (const name of ["*", "x sub=>", "x\nlink", "x\u00a0link", "x.>", "x.*.y", "x:*"]) {
    for (const action of ["publish", "subscribe", "schedule"]) {
      assert.throws(() => formatPermissions({ [action]: [`chat:${name}`] }), { name: "TopicError" }, name);
      assert.throws(() => new Access({ [action]: [`chat:${name}`] }), { name: "TopicError" }, name);
    }
    assert.throws(() => formatPermissions({ work: [name] }), { name: "BusError" }, name);
    assert.throws(() => new Access({ work: [name] }), { name: "BusError" }, name);
  }
  assert.throws(() => formatPermissions({ subscribe: ["chat:*"] }), /list it under filters/);
  assert.throws(() => formatPermissions({ subscribe: ["a,b"] }), /comma/);
  assert.throws(() => formatPermissions({ subscribe: [{ type: "chat", id: Object(7) }] }), /its id is not a string/);
  for (const type of ["chat.*.x", "my chat", "__chat"]) {
    assert.throws(() => formatPermissions({ subscribe: [{ type, id: "a" }] }), { name: "TopicError" }, type);
  }
  assert.throws(() => formatPermissions({ filters: { publish: ["x sub=>"] } }), { name: "FilterError" });
});

Deno.test("an id allows only its own topic", () => {
  const subscribe = ["*", "x sub=>", "hr.notes"].map((id) => ({ type: "chat", id }));
  const own = ["chat:%2A", "chat:x%20sub=>", "chat:hr.notes"];
  for (const access of [new Access({ subscribe }), new Access(parsePermissions(formatPermissions({ subscribe })))]) {
    assert.deepEqual([...own, "chat:hr", "chat:x", "chat:hr.notes.x"].filter((topic) => access.mayRead(topic)), own);
  }
});

/** Returns the filters that a member of the garden and of another room may subscribe to, in a program and by a JWT. */
function listRooms(id: string): (readonly string[])[] {
  const subscribe = ["garden", id].map((id) => ({ type: "chat", id }));
  const claim = formatPermissions({ subscribe }).join(" ").split(/\s+/);
  return [new Access({ subscribe }), new Access(parsePermissions(claim))].map((access) => {
    assert(!access.mayLink && !access.mayPublish("news") && !access.mayWork("mail"));
    return access.readable;
  });
}

Deno.test("a room whose name no topic can hold costs only that room", () => {
  for (const id of ["夏".repeat(70), "party 🎉".slice(0, 7), "x".repeat(2000), ""]) {
    assert.deepEqual(listRooms(id), [["chat:garden"], ["chat:garden"]], id);
  }
});

Deno.test("the refusal of a room whose name no topic can hold names the rule", () => {
  assert.match(new Access({ subscribe: ["news"] }).suggestFilters(`chat:${"夏".repeat(70)}`), /must be at most 200/);
});

Deno.test("a comma is a part of an id, and adds no permission", () => {
  for (const id of ["Design, UX", "a,pub=news", "a,sub=>", "a,link", "a,work=mail"]) {
    const topics = ["chat:garden", `chat:${id.replace(" ", "%20")}`];
    assert.deepEqual(listRooms(id), [topics, topics]);
  }
});

Deno.test("any name of a room allows that room or nothing", () => {
  const unit = fc.constantFrom(..."a.,:*>=%# \n\0\u00a0夏", "\ud83c", "%2A", "sub=", "x".repeat(90));
  fc.assert(
    fc.property(fc.string({ unit, minLength: 1 }), (id) => {
      const topic = typeAndIdToTopic({ type: "chat", id });
      const topics = ["chat:garden", ...tryOrUndefined(() => (checkTopic(topic), [topic])) ?? []];
      assert.deepEqual(listRooms(id), [topics, topics]);
    }),
    { numRuns: 2000 },
  );
});
