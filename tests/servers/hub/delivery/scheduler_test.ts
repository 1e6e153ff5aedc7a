/** When the scheduler flushes queues, and when it pauses the hub. The test controls the clock. */
import assert from "node:assert/strict";
import { isTimeSliceOver } from "../../../../lib/platform/async/event_loop.ts";
import { WriteBudget } from "../../../../lib/platform/runtime/memory_budget.ts";
import { realTime } from "../../../../lib/platform/time/clock.ts";
import { createFrame } from "../../../../lib/servers/hub/delivery/frames.ts";
import { Scheduler } from "../../../../lib/servers/hub/delivery/scheduler.ts";
import { BacklogBudget, SendQueue } from "../../../../lib/servers/hub/delivery/send_queue.ts";
import { until } from "../../../support/deadline.ts";
import { ManualSocket } from "../manual_socket.ts";

// Needs its own isolate, since the clock stays replaced.
let now = 1000;
realTime.now = () => now;

/** A scheduler that sends all queued events to one socket. */
class Scene implements AsyncDisposable {
  readonly socket = new ManualSocket();
  readonly stalled: ManualSocket[] = [];
  /** The times of the events whose latency the scheduler has sampled. */
  readonly sampled: string[] = [];
  readonly unread = new BacklogBudget(300_000);
  readonly scheduler = new Scheduler({
    distribute: () => this.#distribute(),
    stallTimeoutMs: 5000,
    highWaterBytes: 100_000,
    backlogBudget: this.unread,
  });
  readonly #queue = this.createQueue(this.socket);
  #gathered: string[] = [];

  createQueue(socket: ManualSocket): SendQueue {
    const queue: SendQueue = new SendQueue(socket.adapter, {
      writeBudget: new WriteBudget(),
      backlogBudget: this.unread,
      onSent: (time) => this.sampled.push(time),
      onStall: () => {
        this.stalled.push(socket);
        queue.close();
        this.scheduler.delete(queue);
      },
    });
    return queue;
  }

  send(text: string, queue = this.#queue, time?: string): void {
    queue.push(createFrame(text, time));
    this.scheduler.add(queue);
  }

  gather(...texts: string[]): void {
    for (const text of texts) {
      this.#gathered.push(text);
      this.scheduler.recordBufferedEvent(2);
    }
  }

  #distribute(): void {
    for (const text of this.#gathered.splice(0)) this.send(text);
  }

  /** Waits for a number of turns of the event loop. */
  async turns(count: number): Promise<void> {
    for (let turn = 0; turn < count; turn++) await this.scheduler.yieldTimeSlice();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.scheduler.close();
    // The turn that the scheduler has requested still comes, so wait for it.
    await this.scheduler.yieldTimeSlice();
  }
}

Deno.test("a single event is flushed in the next turn", async () => {
  await using scene = new Scene();
  scene.gather("a");
  assert.deepEqual(scene.socket.frames, []);
  await scene.turns(1);
  assert.deepEqual(scene.socket.frames, ["a"]);
});

Deno.test("after a flush of three events, the scheduler waits for three more", async () => {
  await using scene = new Scene();
  scene.gather("a", "b", "c");
  await scene.turns(1);
  assert.equal(scene.socket.frames.length, 3);
  now += 8;
  await scene.turns(1);
  scene.gather("d", "e");
  await scene.turns(5);
  assert.equal(scene.socket.frames.length, 3);
  scene.gather("f");
  await scene.turns(1);
  assert.deepEqual(scene.socket.frames.slice(3), ["d", "e", "f"]);
});

Deno.test("the scheduler waits for the next event for a quarter of the time that the last flush took", async () => {
  await using scene = new Scene();
  scene.gather("a", "b", "c");
  await scene.turns(1);
  now += 8;
  await scene.turns(1);
  scene.gather("d");
  await scene.turns(2);
  now += 2;
  await scene.turns(2);
  assert.equal(scene.socket.frames.length, 3);
  now += 1;
  await scene.turns(1);
  assert.equal(scene.socket.frames.length, 4);
});

Deno.test("a full socket receives more events once it has sent some", async () => {
  await using scene = new Scene();
  const { socket } = scene;
  for (const letter of "abc") scene.send(letter.repeat(40_000));
  await scene.turns(1);
  assert.equal(socket.frames.length, 1);
  for (const frames of [2, 3]) {
    socket.release(40_000);
    await socket.handed(frames);
  }
  assert.deepEqual(socket.frames.map((text) => text[0]), ["a", "b", "c"]);
});

Deno.test("the latency of a slow client's event is sampled once, when its socket takes the event", async () => {
  await using scene = new Scene();
  const socket = new ManualSocket();
  const queue = scene.createQueue(socket);
  for (const time of ["t1", "t2", "t3"]) scene.send("a".repeat(40_000), queue, time);
  await scene.turns(1);
  socket.release(1);
  await until("the socket's progress", () => queue.sentBytes === 1);
  assert.deepEqual(scene.sampled, []);
  for (const [frames, sampled] of [[2, ["t2"]], [3, ["t2", "t3"]]] as const) {
    socket.release(socket.bufferedAmount);
    await socket.handed(frames);
    assert.deepEqual(scene.sampled, sampled);
  }
  scene.send("a", queue, "t4");
  await scene.turns(1);
  assert.deepEqual(scene.sampled, ["t2", "t3", "t4"]);
});

Deno.test("a client whose queue has emptied does not stall, although its socket has sent nothing since", async () => {
  await using scene = new Scene();
  const socket = new ManualSocket();
  const queue = scene.createQueue(socket);
  for (let i = 0; i < 2; i++) scene.send("a".repeat(60_000), queue);
  await scene.turns(1);
  queue.close();
  now += 5001;
  // The next poll, which this client needs, also looks at the first one.
  for (let i = 0; i < 2; i++) scene.send("b".repeat(60_000));
  await scene.turns(1);
  scene.socket.release(60_000);
  await scene.socket.handed(2);
  assert.deepEqual(scene.stalled, []);
});

Deno.test("a closed scheduler flushes nothing", async () => {
  await using scene = new Scene();
  scene.gather("a");
  scene.scheduler.close();
  await scene.turns(2);
  assert.deepEqual(scene.socket.frames, []);
});

Deno.test("a socket stalls when it has sent nothing for the time allowed", async () => {
  await using scene = new Scene();
  const [dead, slow] = [new ManualSocket(), new ManualSocket()];
  for (const socket of [dead, slow]) {
    const queue = scene.createQueue(socket);
    for (let i = 0; i < 3; i++) scene.send("a".repeat(60_000), queue);
  }
  await scene.turns(1);
  now += 5000;
  slow.release(60_000);
  await slow.handed(2);
  assert.deepEqual(scene.stalled, []);
  now += 1;
  slow.release(60_000);
  await slow.handed(3);
  assert.deepEqual(scene.stalled, [dead]);
});

Deno.test("if too much is queued for slow clients, those with the largest shares are disconnected", async () => {
  await using scene = new Scene();
  const shared = Array.from({ length: 5 }, () => createFrame("a".repeat(60_000)));
  const sockets = [true, false, true, false].map((isShared) => {
    const socket = new ManualSocket();
    const queue = scene.createQueue(socket);
    for (const frame of shared) queue.push(isShared ? frame : createFrame(frame.text));
    scene.scheduler.add(queue);
    return socket;
  });
  await scene.turns(1);
  await until("enough memory", () => scene.unread.bytes <= 300_000);
  assert.deepEqual(scene.stalled.map((socket) => sockets.indexOf(socket)), [1, 3]);
});

Deno.test("the hub pauses after 64 KiB of events", async () => {
  await using scene = new Scene();
  assert.equal(scene.scheduler.throttle(65_535), undefined);
  const pause = scene.scheduler.throttle(1);
  assert(pause !== undefined);
  await pause;
  assert.equal(scene.scheduler.throttle(65_535), undefined);
  // A flush also ends the turn, so the sockets can send.
  scene.send("a");
  await scene.turns(1);
  assert.equal(scene.scheduler.throttle(65_535), undefined);
});

Deno.test("a pause lasts 4 ms for a client that is behind and reads", async () => {
  await using scene = new Scene();
  for (let i = 0; i < 4; i++) scene.send("a".repeat(60_000));
  await scene.turns(1);
  let isOver = false;
  const pause = scene.scheduler.throttle(65_536)?.then(() => isOver = true);
  now += 3;
  await scene.turns(5);
  assert.equal(isOver, false);
  now += 1;
  await pause;
  assert.equal(isOver, true);
});

for (
  const [client, frames, idleMs] of [["a little behind", 2, 0], ["behind, but has stopped reading", 4, 500]] as const
) {
  Deno.test(`a pause does not wait for a client that is ${client}`, async () => {
    await using scene = new Scene();
    for (let i = 0; i < frames; i++) scene.send("a".repeat(60_000));
    await scene.turns(1);
    now += idleMs;
    let isOver = false;
    const pause = scene.scheduler.throttle(65_536)?.then(() => isOver = true);
    await scene.turns(5);
    const wasOver = isOver;
    now += 100;
    await pause;
    assert(wasOver);
  });
}

Deno.test("the hub pauses when the turn of the event loop is over, also if no client wants its events", async () => {
  await using scene = new Scene();
  now += 100;
  assert.equal(scene.scheduler.throttle(0), undefined);
  now += 1;
  assert.equal(scene.scheduler.throttle(0), undefined);
  now += 1;
  await (scene.scheduler.throttle(0) ?? assert.fail("the hub has no pause"));
});

for (const [eventMs, expected] of [[0, 8], [0.5, 4]]) {
  Deno.test(`the hub reads ${expected} live events of ${eventMs} ms in a turn that other work has used up`, async () => {
    await using scene = new Scene();
    await scene.scheduler.yieldTimeSlice();
    const turn = scene.scheduler.yieldTimeSlice();
    while (!isTimeSliceOver()) now += 0.25;
    await turn;
    let events = 0;
    let pause;
    for (; pause === undefined && events < 100; events++) {
      now += eventMs;
      pause = scene.scheduler.throttle(1);
    }
    await pause;
    assert.equal(events, expected);
  });
}

Deno.test("a pause ends when the scheduler is closed with events that it has yet to flush", async () => {
  await using scene = new Scene();
  scene.gather("a");
  let isOver = false;
  scene.scheduler.throttle(65_536)?.then(() => isOver = true);
  scene.scheduler.close();
  await scene.turns(5);
  const wasOver = isOver;
  // This ends a pause that would go on for ever.
  scene.scheduler.flush();
  assert(wasOver);
});

for (const isImmediate of [false, true]) {
  Deno.test(`each of 1,000 clients receives its frames once when they are flushed ${isImmediate ? "at once" : "in slices"}`, async () => {
    await using scene = new Scene();
    const sockets = Array.from({ length: 1000 }, () => new ManualSocket());
    const queues = sockets.map((socket) => scene.createQueue(socket));
    for (const queue of queues) scene.send("a", queue);
    await scene.turns(1);
    for (const queue of queues) scene.send("b", queue);
    if (isImmediate) scene.scheduler.flush();
    else await scene.turns(20);
    assert.deepEqual(new Set(sockets.map(({ frames }) => frames.join())), new Set(["a,b"]));
  });
}
