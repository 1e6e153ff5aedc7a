/**
 * The ways to publish and to subscribe in ntfy's documentation, as requests for `comparison_test.ts`.
 *
 * In a request, `TOPIC` stands for the topic of its case, and `ID1` for the id of the first message there.
 */

/** A request. Its line is a method and a target, such as `POST /TOPIC`. The method `WS` opens a WebSocket. */
export interface Step {
  readonly line: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | Uint8Array<ArrayBuffer>;
}

/** Requests that are sent one after another, by the name of their case. */
export type Cases = Readonly<Record<string, readonly Step[]>>;

/** A request that the two servers answer differently on purpose: their statuses, and the reason that Ollie gives. */
export type Difference = readonly [step: Step, ntfy: number, ollie: number, reason?: RegExp];

const send = (line: string, headers?: Step["headers"], body?: Step["body"]): Step => ({ line, headers, body });
const post = (headers?: Step["headers"], body: Step["body"] = "text") => send("POST /TOPIC", headers, body);
const json = (members: object, headers?: Step["headers"]) =>
  send("POST /", headers, JSON.stringify({ topic: "TOPIC", ...members }));
const poll = (query = "", headers?: Step["headers"]) => send(`GET /TOPIC/json?poll=1&${query}`, headers);
const each = (name: string, ...values: string[]) => values.map((value) => post({ [name]: value }));

/** Sends a parameter by each of its names, as a header and in the query. */
function aliases(line: string, names: string, value: string, headers?: Step["headers"]): Step[] {
  return names.split(" ").flatMap((name) => [
    send(line, { ...headers, [name]: value }),
    send(`${line}${line.includes("?") ? "&" : "?"}${name}=${encodeURIComponent(value)}`, headers),
  ]);
}

const publishAliases = (names: string, value: string, headers?: Step["headers"]) =>
  aliases("POST /TOPIC", names, value, headers);
const pollAliases = (names: string, value: string) => [...STORED, ...aliases("GET /TOPIC/json?poll=1", names, value)];

const FILE = "https://example.com/files/a%20b.jpg?size=2";
const BINARY = new Uint8Array([0, 255, 32, 10]);
const TOMORROW = Math.floor(Date.now() / 1000) + 86_400;
/** An hour that does not come while the test runs. */
const HOUR = new Date().getHours() % 12 < 6 ? 9 : 3;
const VIEW = { action: "view", label: "Open", url: "https://example.com" };

const STORED = [
  post({ title: "One", priority: "high", tags: "a,b" }, "first"),
  post({ title: "Two", tags: "b" }, "second\nline"),
  post({ priority: "min" }, "third"),
];

/** Headers that a browser and the proxies in front of a server add. */
const ADDED = {
  "priority": "u=1, i",
  "cache-control": "no-cache",
  "accept-language": "de",
  "sec-fetch-mode": "cors",
  "via": "1.1 proxy",
  "x-forwarded-for": "192.0.2.7",
  "x-request-id": "7",
  "authorization": `Basic ${btoa("user:the password of a proxy")}`,
};

/** Both servers must answer these alike, and deliver the same. */
export const ALIKE: Cases = {
  "POST and PUT": [post(), send("PUT /TOPIC", {}, "Größe 🎉"), send("POST /TOPIC")],
  "white space around a text": [post({}, " a\n b\n"), post({}, " "), post({}, "x".repeat(4095))],
  "the names of Message": publishAliases("x-message message m", "one\\ntwo"),
  "a text in the body and in a parameter": [post({ message: "other" })],
  "the names of Title": publishAliases("x-title title t", "Backup"),
  "names that are not parameters": publishAliases("x-t ti x-p x-m x-e", "5"),
  "a parameter that is sent twice": [
    send("POST /TOPIC?x-title=query", { t: "header" }),
    send("POST /TOPIC?t=short&title=long&title=again", { "x-title": "" }),
  ],
  "UTF-8 in a header": each("title", String.fromCharCode(...new TextEncoder().encode("Größe"))),
  "RFC 2047": [
    ...each("title", "=?UTF-8?B?8J+HqfCfh6o=?=", "=?utf-8?q?=C3=84pfel_und?= =?ISO-8859-1?Q?_=D6l?= too"),
    ...each("title", "=?UTF-8?B?!?=", "=?UTF-8?Q?=Z?=", "=?UTF-8?Q?a=?=", "=?unknown?Q?a?="),
    post({ tags: "a,=?UTF-8?Q?=C3=84?=", message: "=?UTF-8?Q?one=0Atwo?=" }, ""),
    send("POST /TOPIC?title==?UTF-8?Q?a?="),
  ],
  "the names of Priority": publishAliases("x-priority priority prio p", "4"),
  "priorities": each("priority", "1", "2", "3", "4", "5", "min", "low", "default", "HIGH", "max", "urgent"),
  "wrong priorities": [...each("priority", "0", "6", "constructor"), ...each("x-priority", "u=3")],
  "the Priority of HTTP": [
    ...each("priority", "u=3", "u=0, i", "u=4,i"),
    post({ priority: "u=3", p: "5" }),
    send("POST /TOPIC?priority=low", { priority: "u=3" }),
  ],
  "headers of browsers and proxies": [post(ADDED), json({}, ADDED), poll("", ADDED)],
  "the names of Tags": publishAliases("x-tags tags tag ta", "warning, skull"),
  "empty tags": each("tags", "a,,b,", ","),
  "the names of Markdown": [
    ...publishAliases("x-markdown markdown md", "yes"),
    ...publishAliases("content-type content_type", "text/Markdown"),
    ...each("markdown", "1", "True", "no", "maybe"),
  ],
  "the names of Click": publishAliases("x-click click", "mailto:a@example.com"),
  "the names of Icon": [...publishAliases("x-icon icon", FILE), ...each("icon", "icon.png")],
  "the names of Attach": publishAliases("x-attach attach a", FILE),
  "the names of Filename": publishAliases("x-filename filename file f", "c.jpg", { attach: FILE }),
  "attachments by URL": [
    ...each("attach", "https://example.com", "http://example.com/a/", "ftp://example.com/a"),
    post({ attach: FILE }, BINARY),
  ],
  "the names of Actions": publishAliases("x-actions actions action", "view, Open, https://example.com"),
  "actions in the short form": each(
    "actions",
    "view, Open, https://example.com/?a=b, clear=true; copy, Copy, 1234;",
    "action=VIEW, label = Open, url=https://example.com",
    `http, "Yes, please; now", https://example.com, method=put, headers.Accept=text/plain, body='{"a": "b\\'c"}'`,
    "broadcast, Take picture, extras.cmd=pic, extras.camera=front, intent=com.example.X, Clear=no",
    "broadcast, It's here",
  ),
  "actions as JSON in a header": each("actions", JSON.stringify([{ ...VIEW, id: "x", other: 1, clear: true }]), "[]"),
  "wrong actions": each(
    "actions",
    "dance, Go",
    "view",
    "view, Open",
    "copy, Copy",
    "view, Open, https://example.com, more",
    "view, Open, https://example.com, color=red",
    "view, Open, https://example.com, clear=maybe",
    'view, "Open, https://example.com',
    'view, "Open" it, https://example.com',
    "http, Get, https://example.com, method=GET, body=x",
    "broadcast, 1; broadcast, 2; broadcast, 3; broadcast, 4",
    "[{",
    "[1]",
    '[{"action":"broadcast","label":{}}]',
  ),
  "the names of Delay": publishAliases("x-delay delay x-at at x-in in", "1h"),
  "delays as lengths": each("in", "3000s", "30m", "45min", "1.5h", "1h40m", "3 hours", "1d", "2 days", "in 10 minutes"),
  "delays as times": each(
    "at",
    `${TOMORROW}`,
    `${HOUR}am`,
    `${HOUR}:30pm`,
    `${HOUR + 12}:15`,
    "tomorrow",
    "tomorrow, 3pm",
  ),
  "delays as weekdays": each(
    "at",
    ..."Monday Tuesday Wednesday Thursday Friday Saturday sun".split(" ").map((day) => `${day}, 7am`),
  ),
  "wrong delays": each("delay", "soon", "1639194738", "10"),
  "JSON": [
    json({}),
    json({ message: " a\\nb\nc ", title: "T", tags: ["a", "b"], priority: 4, click: FILE, icon: FILE, markdown: true }),
    json({ attach: FILE, filename: "c.jpg", sequence_id: "s", cache: "yes", firebase: "no", other: 1 }),
    json({ delay: "30min" }),
    send("PUT /", {}, '{"Topic":"TOPIC","TITLE":"T"}'),
  ],
  "JSON with empty members": [json({ title: "", priority: 0, tags: [], actions: [], markdown: false, email: null })],
  "JSON with headers": [json({ title: "member" }, { title: "header", tags: "a", markdown: "1" })],
  "JSON with actions": [
    json({ actions: [VIEW, { action: "http", label: "Do", url: FILE, headers: { a: "b" }, body: "one\ntwo" }] }),
    json({ actions: [{ action: "broadcast", label: "Go", extras: { a: "b" }, clear: true }] }),
    json({ actions: [{ action: "view" }] }),
  ],
  "wrong JSON": [
    ...["", "text", "[]", "{}"].map((body) => send("POST /", {}, body)),
    json({ topic: "a b" }),
    json({ priority: 6 }),
  ],
  "e-mail without a mail server": [
    ...publishAliases("x-email x-e-mail email e-mail mail e", "a@example.com"),
    json({ email: "a@example.com" }),
  ],
  "calls without a telephone service": [...publishAliases("x-call call", "+12223334444"), json({ call: "yes" })],
  "parameters that change nothing": [post({ cache: "yes" }), post({ firebase: "no" })],
  "the names of UnifiedPush": aliases("GET /TOPIC", "x-unifiedpush unifiedpush up", "1"),
  "UnifiedPush": [
    send("POST /TOPIC?up=1", {}, " text\n"),
    send("POST /TOPIC?up=1", {}, "\ufefftext"),
    send("POST /TOPIC?up=1"),
    send("POST /TOPIC?up=1", { "content-encoding": "aesgcm" }, BINARY),
    post({ "content-encoding": "aes128gcm", ttl: "60", urgency: "high", authorization: "vapid t=a, k=b" }, BINARY),
    send("GET /TOPIC/raw?poll=1"),
  ],
  "the names of Sequence-ID": publishAliases("x-sequence-id sequence-id sid", "backup_1"),
  "updates": [post(), send("POST /TOPIC/ID1", {}, "new"), send("PUT /TOPIC/path", { sid: "header" }, "newer")],
  "wrong sequence ids": each("sid", "a.b", "x".repeat(65)),
  "clearing and deleting": [
    post(),
    ...["PUT /TOPIC/ID1/clear", "PUT /TOPIC/s/read", "DELETE /TOPIC/ID1"].map((line) => send(line)),
    ...["sse", "raw"].map((format) => send(`GET /TOPIC/${format}?poll=1`)),
    poll("priority=3"),
    poll("title=T"),
    poll("since=latest"),
  ],
  "replacing a scheduled message": [
    send("POST /TOPIC/s", { in: "1h" }),
    send("POST /TOPIC/s", { in: "2h" }),
    send("POST /TOPIC/t", { in: "3h" }),
    poll("scheduled=1"),
    send("POST /TOPIC/t"),
  ],
  "cancelling a scheduled message": [
    post({ in: "1h" }),
    send("POST /TOPIC/s", { in: "2h" }),
    send("PUT /TOPIC/s/clear"),
    send("DELETE /TOPIC-other/s"),
    poll("scheduled=1"),
    send("DELETE /TOPIC/s"),
    send("DELETE /TOPIC/ID1"),
  ],
  "polls in each format": [
    ...STORED,
    ...["GET /TOPIC/json", "GET /TOPIC/sse", "GET /TOPIC/raw", "WS /TOPIC/ws"].map((line) => send(`${line}?poll=1`)),
  ],
  "the names of poll": [...STORED, ...aliases("GET /TOPIC/json", "x-poll poll po", "yes")],
  "the names of since": pollAliases("x-since since si", "ID1"),
  "since": [
    ...STORED,
    ...`all none latest 10m 1h30m 0 1639194738 ${TOMORROW} ID3 unknownId123 yesterday`.split(" ")
      .map((since) => poll(`since=${since}`)),
  ],
  "the names of scheduled": [post({ in: "1h", title: "Later" }), ...pollAliases("x-scheduled scheduled sched", "1")],
  "scheduled messages": [
    post(),
    post({ in: "2h", tags: "a" }),
    post({ in: "1h" }),
    ...["tags=a", "id=ID3", "since=ID1", "since=latest", "since=none", "since=10m", `since=${TOMORROW}`]
      .map((query) => poll(`sched=1&${query}`)),
    send("WS /TOPIC/ws?poll=1&sched=1"),
  ],
  "the filter id": pollAliases("x-id id", "ID2"),
  "the filter message": pollAliases("x-message message m", "third"),
  "the filter title": pollAliases("x-title title t", "Two"),
  "the filter priority": pollAliases("x-priority priority prio p", "high,3"),
  "the filter tags": pollAliases("x-tags tags tag ta", "b,a"),
  "several filters": [...STORED, poll("tags=b&priority=3"), poll("title=one"), poll("tags=B"), poll("priority=6")],
  "several topics": [
    post(),
    send("POST /TOPIC-other", {}, "other"),
    send("GET /TOPIC,TOPIC-other/json?poll=1"),
    send("GET /TOPIC,TOPIC-other/json?poll=1&since=latest"),
  ],
  "other paths": [
    "GET /v1/health",
    "POST /v1/account",
    "GET /TOPIC/auth",
    "GET /TOPIC/ws",
    "GET /TOPIC/xml",
    "POST /TOPIC/s/clear",
    "DELETE /TOPIC",
    "PATCH /TOPIC",
    "OPTIONS /TOPIC",
  ].map((line) => send(line)),
};

/** The features of ntfy that Ollie refuses by name. */
export const REFUSED: Readonly<Record<string, readonly Difference[]>> = {
  "templates": [
    ...publishAliases("x-template template tpl", "yes").map((step) => ({ ...step, body: "{}" })),
    post({ template: "grafana" }, '{"status":"firing","title":"T","message":"M"}'),
  ].map((step) => [step, 200, 400, /no templates/]),
  "uploads": [post({ filename: "a.txt" }), post({}, BINARY)].map((step) => [step, 200, 400, /no uploads/]),
  "uncached messages": [...publishAliases("x-cache cache", "no"), post({ cache: "0" }), json({ cache: "no" })]
    .map((step) => [step, 200, 400, /no uncached messages/]),
  "poll requests": publishAliases("x-poll-id poll-id", "x").map((step) => [step, 200, 400, /no poll requests/]),
  "publishing by GET without a token": ["publish", "send", "trigger"]
    .map((path) => [send(`GET /TOPIC/${path}`), 200, 403, /by GET without a token/]),
  "the Matrix gateway": [[send("GET /_matrix/push/v1/notify"), 200, 404, /no Matrix gateway/]],
  "accounts": [[send("POST /v1/account/token"), 404, 403, /no accounts/]],
  "a delay among other words": [[post({ at: "call me tomorrow" }), 200, 400, /cannot delay .* "tomorrow, 10am"/]],
  "a line break in a title": [[json({ title: "one\ntwo" }), 200, 400, /title has a line break/]],
  "scheduled messages in a stream": [[send("GET /TOPIC/json?since=all&sched=1"), 200, 400, /scheduled .* poll=1/]],
  "a push message that ntfy would cut": [[post({ up: "1" }, "x".repeat(5000)), 200, 413, /UnifiedPush/]],
};

/** Requests that ntfy refuses. Ollie accepts them, or refuses them with another status. */
export const LENIENT: Readonly<Record<string, readonly Difference[]>> = {
  "the topics and filters of a bus": [
    [send("POST /TOPIC.a"), 404, 200],
    [send("GET /*/json?poll=1"), 404, 200],
    [send("POST /docs"), 400, 200],
    [send("POST /TOPIC/"), 404, 200],
    [send("POST /a%20b"), 404, 400, /white space/],
    [send("POST /TOPIC/a.b"), 404, 400, /not a sequence id/],
  ],
  "any delay": each("delay", "5s", "30d", "2100-01-01T10:00Z").map((step) => [step, 400, 200]),
  "more forms of since": [poll("since=1d"), poll("since=2026-01-01")].map((step) => [step, 400, 200]),
  "each Priority of HTTP": each("priority", "i", "u=3, i=?0", "high, u=3").map((step) => [step, 400, 200]),
  "other types in JSON": [json({ priority: "high" }), json({ tags: "a,b" })].map((step) => [step, 400, 200]),
  "Template: no": [[post({ template: "no" }), 400, 200]],
  "long JSON": [[json({ message: "x".repeat(10_000) }), 413, 200]],
};

/** The password and the token of a user that may read and write `private`, and write `inbox`. */
export const PASSWORD = "s3cret";
export const TOKEN = `tk_${"a".repeat(29)}`;

const LOGINS = [`Basic ${btoa(`ana:${PASSWORD}`)}`, `Basic ${btoa(`:${TOKEN}`)}`, `Bearer ${TOKEN}`];
const inUrl = (login: string) => `auth=${btoa(login).replaceAll("=", "")}`;
const asUser = (line: string) => send(line, { authorization: `Bearer ${TOKEN}` });

/** Both servers must answer these alike if they require a login. */
export const ALIKE_WITH_LOGIN: Cases = {
  "logins in a header": LOGINS.map((authorization) => send("POST /private", { authorization })),
  "logins in the URL": LOGINS.flatMap((login) => [
    send(`GET /private/auth?${inUrl(login)}`, { authorization: "Bearer wrong" }),
    send(`WS /private/ws?poll=1&since=latest&${inUrl(login)}`),
  ]),
  "wrong logins": [`Basic ${btoa("ana:wrong")}`, "Bearer wrong", "Basic !"]
    .map((authorization) => send("POST /private", { authorization })),
  "publishing by GET": ["publish", "send", "trigger?message=done&title=T&tags=a"]
    .map((path) => asUser(`GET /private/${path}`)),
  "permissions": [
    "POST /inbox",
    "DELETE /inbox/s",
    "GET /inbox/auth",
    "GET /private,inbox/json?poll=1",
    "POST /other",
    "PUT /other/s/clear",
    "DELETE /other/s",
  ].map(asUser),
  "paths without a login": [send("GET /v1/health"), send("GET /private?up=1")],
};

/** Ollie answers a missing or malformed login with 401, as HTTP asks. */
export const WITHOUT_LOGIN: readonly Difference[] = [
  [send("POST /private"), 403, 401, /requires a token/],
  [send("GET /private/json"), 403, 401, /requires a token/],
  [send("GET /private/auth"), 403, 401, /requires a token/],
  [send("POST /private?auth=!"), 500, 401, /not base64/],
];
