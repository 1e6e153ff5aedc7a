/**
 * Sends the HTTP requests of the table of permissions. Each function changes the token at another moment. A request is
 * a method, a path, any headers as `NAME:VALUE`, and perhaps a body after `<`.
 */
import { replaceMethod } from "../../support/replace.ts";
import { GROUP, type Reply, type Scene, SECRET, type Section } from "./permission_table.ts";

const encoder = new TextEncoder();

/** @param bodyEnd delays the end of the body */
function startRequest({ url, token }: Scene, request: string, bodyEnd?: Promise<void>): Promise<Response> {
  const [head, text] = request.split(" < ");
  const [method, path, ...fields] = head.split(" ");
  const headers = new Headers();
  for (const [name, value] of fields.map((field) => field.split(/:(.*)/))) headers.append(name, value);
  if (token !== undefined) {
    // ntfy's clients send the token as a password.
    const isBasic = headers.get("authorization") === "Basic";
    headers.set("authorization", isBasic ? `Basic ${btoa(`:${token}`)}` : `Bearer ${token}`);
  }
  async function* streamBody() {
    yield encoder.encode(text ?? " ");
    await bodyEnd;
  }
  return fetch(`${url}${path}`, { method, headers, body: bodyEnd ? ReadableStream.from(streamBody()) : text });
}

async function readReply(responding: Promise<Response>): Promise<Reply> {
  const response = await responding;
  let text = "";
  try {
    for await (const chunk of response.body ?? []) {
      text += new TextDecoder().decode(chunk);
      // A stream would stay open.
      if (text.includes(SECRET) && !response.headers.has("content-length")) break;
    }
  } catch {
    // A server breaks the connection if it fails after the head of its response.
  }
  const answer = `${response.status}${response.headers.get("set-cookie")?.includes("=ann") ? " cookie" : ""}`;
  return { answer, text };
}

/** Leaves the change of the token to the caller. */
export function sendRequest(scene: Scene, request: string): Promise<Reply> {
  return readReply(startRequest(scene, request));
}

/** Changes the token while the verifier checks it. */
export function sendDuringLogin(scene: Scene, request: string): Promise<Reply> {
  scene.onLogin = scene.interrupt;
  return readReply(startRequest(scene, request));
}

/** Changes the token after the login, and before the end of the body. */
export function sendWithSlowBody(scene: Scene, request: string): Promise<Reply> {
  return holdBody(scene, request, scene.interrupt);
}

/** Changes the token while the verifier checks it again at the end of the body. */
export function sendDuringSecondCheck(scene: Scene, request: string): Promise<Reply> {
  return holdBody(scene, request, async () => {
    await scene.touchTokens();
    scene.onLogin = scene.interrupt;
  });
}

async function holdBody(scene: Scene, request: string, afterLogin: () => Promise<void>): Promise<Reply> {
  const bodyEnd = scene.token === undefined ? undefined : scene.waitForLogin().then(afterLogin);
  const reply = await readReply(startRequest(scene, request, bodyEnd));
  await bodyEnd;
  return reply;
}

/** Changes the token while the request waits. Then an event comes, and a paused group resumes. */
export async function sendAndWait(scene: Scene, request: string): Promise<Reply> {
  const reply = readReply(startRequest(scene, request));
  await Promise.race([reply, scene.waitForReader()]);
  await scene.interrupt();
  await scene.publishSecret();
  if (scene.values.id !== undefined) await scene.bus.groups.resume(GROUP);
  return await reply;
}

/** Changes the token once the client has its response. Only the later effects count. */
export async function sendBeforeChange(scene: Scene, request: string): Promise<Reply> {
  const reply = await readReply(startRequest(scene, request));
  await scene.forgetEffects();
  await scene.interrupt();
  return { ...reply, isEarly: true };
}

/** Changes the token while the server waits for a call of the bus. */
export function sendDuringCall<Name extends string>(
  findOwner: (scene: Scene) => Record<Name, (...args: never[]) => Promise<unknown>>,
  name: Name,
): Section["send"] {
  return (scene, request) => {
    const owner = findOwner(scene);
    const call = owner[name].bind(owner);
    const replaced = scene.use(replaceMethod(owner, name, async (...args: never[]) => {
      replaced[Symbol.dispose]();
      await scene.interrupt();
      return await call(...args);
    }));
    return readReply(startRequest(scene, request));
  };
}

/** Changes the token while the server waits for the first event of its next subscription, or for that to begin. */
export function sendDuringRead(scene: Scene, request: string): Promise<Reply> {
  const { bus } = scene;
  const subscribe = bus.subscribe.bind(bus);
  const replaced = scene.use(replaceMethod(bus, "subscribe", (...args: Parameters<typeof subscribe>) => {
    replaced[Symbol.dispose]();
    const subscription = subscribe(...args);
    const next = subscription.next.bind(subscription);
    const interrupted = scene.interrupt();
    subscription.next = () => interrupted.then(next);
    const ready = Promise.all([subscription.ready, interrupted]).then(() => {});
    ready.catch(() => {});
    return Object.defineProperty(subscription, "ready", { value: ready });
  }));
  return readReply(startRequest(scene, request));
}
