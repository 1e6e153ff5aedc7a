/** Random scripts for several MQTT clients. A script is valid on any broker, and its names are its own. */
import type * as mqtt from "mqtt-packet";
import { randomNumbers } from "../../../../support/random.ts";

/** Clients with ordinary subscriptions, and the two that only have a shared one. */
export const PLAIN_CLIENTS = ["a", "b", "c"];
export const SHARING_CLIENTS = ["left", "right"];

const TOPICS = ["x", "x/y", "z/y", "z"];
const FILTERS = ["x", "x/#", "+/y", "#", "z"];
const STEP_COUNT = 40;

/** Which packets a client answers: all, none, or all but a PUBREL. */
export type Acknowledgements = "all" | "none" | "no PUBCOMP";

export type Step =
  & { readonly client: string }
  & (
    | { readonly type: "connect"; readonly packet: mqtt.IConnectPacket }
    | { readonly type: "leave"; readonly packet: mqtt.IDisconnectPacket | undefined }
    | { readonly type: "subscribe"; readonly subscription: mqtt.ISubscription; readonly identifier?: number }
    | { readonly type: "unsubscribe"; readonly filter: string }
    | { readonly type: "publish"; readonly packet: mqtt.IPublishPacket; readonly isRepeated: boolean }
    | { readonly type: "acknowledge"; readonly mode: Acknowledgements }
  );

/** Returns the steps of a script. All its topics begin with `prefix` and a slash. */
export function createScript(seed: number, prefix: string): Step[] {
  const random = randomNumbers(seed);
  const pick = <Item>(...items: Item[]) => items[random(items.length)];
  const versions = new Map([...PLAIN_CLIENTS, ...SHARING_CLIENTS].map((client) => [client, pick<4 | 5>(4, 5, 5)]));
  const connected = new Set<string>();
  const subscribed = new Set<string>();
  const withDelayedWill = new Set<string>();
  const flags = new Map<string, { nl: boolean; rap: boolean }>();
  const hasRetained = new Set<string>();
  const steps: Step[] = [];

  function createMessage(client: string, topic: string, qos: mqtt.QoS) {
    const [payload, retain] = [`${client}${steps.length}`, random(3) === 0];
    if (retain) hasRetained.add(client);
    const properties = pick(
      {},
      { userProperties: { "reply-to": "a/b", "Unit": "C" } },
      { contentType: "text/plain", responseTopic: "re/ply" },
    );
    return { topic: `${prefix}/${topic}`, payload, qos, retain, ...versions.get(client) === 5 && { properties } };
  }

  function connect(client: string): void {
    const isSharing = SHARING_CLIENTS.includes(client);
    const protocolVersion = versions.get(client);
    const message = createMessage(client, pick(...TOPICS), pick(0, 1, 2));
    const clean = !isSharing && !withDelayedWill.delete(client) && random(4) === 0;
    const sessionExpiryInterval = isSharing ? 7200 : pick(0, 7200, 7200, 7200);
    const willDelayInterval = protocolVersion === 5 && sessionExpiryInterval > 0 ? pick(0, 3600) : 0;
    const hasWill = !isSharing && random(2) === 0;
    if (hasWill && willDelayInterval > 0) withDelayedWill.add(client);
    const packet = {
      cmd: "connect",
      clientId: `${prefix}-${client}`,
      protocolVersion,
      clean,
      properties: { sessionExpiryInterval },
      will: hasWill ? { ...message, properties: { ...message.properties, willDelayInterval } } : undefined,
    } as const;
    steps.push({ client, type: "connect", packet });
    connected.add(client);
    if (!isSharing || subscribed.has(client)) return;
    steps.push({ client, type: "subscribe", subscription: { topic: `$share/g/${prefix}/shared`, qos: 2 } });
    subscribed.add(client);
  }

  function leave(client: string): void {
    const reasonCode = pick(undefined, 0, versions.get(client) === 5 ? 4 : 0);
    steps.push({
      client,
      type: "leave",
      packet: reasonCode === undefined ? undefined : { cmd: "disconnect", reasonCode },
    });
    connected.delete(client);
  }

  function subscribe(client: string): void {
    const isVersion5 = versions.get(client) === 5;
    const topic = `${prefix}/${pick(...FILTERS)}`;
    const lasting = flags.getOrInsert(`${client} ${topic}`, { nl: random(3) === 0, rap: random(2) === 0 });
    const rh = lasting.nl && hasRetained.has(client) ? 2 : pick(0, 0, 1, 2);
    const subscription = { topic, qos: pick<mqtt.QoS>(0, 1, 2), ...isVersion5 && { ...lasting, rh } };
    steps.push({
      client,
      type: "subscribe",
      subscription,
      identifier: isVersion5 ? pick(undefined, steps.length + 1) : undefined,
    });
  }

  function publish(client: string): void {
    const isShared = random(4) === 0;
    const message = isShared
      ? { ...createMessage(client, "shared", pick(1, 2)), retain: false }
      : createMessage(client, pick(...TOPICS), pick(0, 1, 2));
    const packet = {
      cmd: "publish",
      dup: false,
      ...message,
      ...message.retain && random(6) === 0 && { payload: "" },
    } as const;
    steps.push({ client, type: "publish", packet, isRepeated: packet.qos === 2 && random(3) === 0 });
  }

  const unsubscribe = (client: string) =>
    steps.push({ client, type: "unsubscribe", filter: `${prefix}/${pick(...FILTERS)}` });
  const acknowledge = (client: string) =>
    steps.push({ client, type: "acknowledge", mode: pick("all", "none", "no PUBCOMP") });
  while (steps.length < STEP_COUNT) {
    const client = pick(...PLAIN_CLIENTS, ...PLAIN_CLIENTS, ...SHARING_CLIENTS);
    const actions = SHARING_CLIENTS.includes(client)
      ? []
      : [subscribe, subscribe, subscribe, unsubscribe, ...Array(5).fill(publish)];
    (connected.has(client) ? pick(connect, leave, acknowledge, ...actions) : connect)(client);
  }
  // At the end, each session shows what it has kept.
  for (const client of versions.keys()) {
    steps.push({ client, type: "acknowledge", mode: "all" });
    connect(client);
  }
  return steps;
}
