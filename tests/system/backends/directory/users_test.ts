/** Root, the owner of a bus and a member of its group share the bus, with any umask and in any order. */
import assert from "node:assert/strict";
import { GROUP, Machine, type User } from "../../../support/machine.ts";
import { subcommandNames } from "../../../support/ollie.ts";

/** The subcommands that use no bus. */
const WITHOUT_BUS = ["token", "completions", "manual", "help"];

/** Runs each subcommand as a user. `before` are the users that have done so. */
async function useEverything(machine: Machine, user: User, before: readonly User[]): Promise<Set<string>> {
  const used = new Set<string>(WITHOUT_BUS);
  const note = (script: string) => {
    for (const [, name] of script.matchAll(/\bollie (\w+)/g)) used.add(name);
    return script;
  };
  const succeed = (script: string) => machine.succeed(user, note(script));
  const start = (args: string) => machine.start(user, note(`ollie ${args}`).slice("ollie ".length));
  const all = [...before, user];
  const lines = (users: readonly User[]) => users.map((name) => `${name}\n`).join("");

  await succeed(`
    echo $user | ollie pub $bus plain
    echo $user | ollie pub --header a=b --key $user $bus headed
    echo $user | ollie pub --key once $bus once
    echo $user | ollie pub --header a=b --in 1s $bus delayed
    ollie pub --cron '* * * * * *' --key beat -d $user $bus beat
    ollie later cancel $bus "$(ollie pub -v --in 1h -d never $bus never)"
    echo $user | ollie pub ./own copied`);
  assert.equal(await succeed("ollie events -e headed -f json $bus | jq -r .headers.a"), "b\n".repeat(all.length));
  assert.equal(await succeed("ollie events -e plain --cursor ../shared/cursor $bus"), lines([user]));
  assert.equal(await succeed("ollie work -g g -e plain --announce --drain $bus -- cat"), lines([user]));
  assert.equal(await succeed(`ollie sub -e delayed -c ${all.length} $bus`), lines(all));
  await succeed("ollie tick $bus; ollie later $bus; ollie jobs $bus; ollie topics $bus; ollie stat $bus");
  await succeed("ollie sessions $bus; ollie sessions delete --older-than 1d $bus 2>&1");
  await succeed("ollie prune --older-than 1d $bus");

  {
    await using _link = start("link --cursor link.cursor ./own $bus");
    assert.equal(await succeed(`ollie sub -e copied -c ${all.length} $bus`), lines(all));
    await using _answerer = start("work -g answers -e question --reply $bus -- cat");
    assert.equal(await succeed("ollie request -d $user $bus question"), user);
  }
  {
    await using hub = start("hub --listen 0 --mqtt 0 --ntfy 0 $bus");
    const [address, mqtt, ntfy] = [await hub.listening(), await hub.listening(), await hub.listening()];
    for (const url of [new URL("/pub/served", address), new URL("/served", ntfy)]) {
      const response = await fetch(url, { method: "POST", body: user, headers: { "x-github-delivery": user } });
      assert(response.ok, await response.text());
    }
    await succeed(`mosquitto_pub -q 1 -r -L ${mqtt}/served -m $user`);
    const repeated = { method: "POST", body: lines(all.slice(0, 1)), headers: { "x-github-delivery": "same" } };
    await fetch(new URL("/pub/hook", address), repeated).then((response) => response.text());
    assert.equal(await succeed("ollie events -e hook $bus"), lines(all.slice(0, 1)));
    await succeed(`ollie clients ${address.replace("http", "ws")}`);
  }
  {
    await using ninep = start("serve9p --listen unix:socket $bus");
    await ninep.listening();
    await succeed(`echo "served $user" | ollie 9p -a unix:socket write pub`);
  }
  await succeed("ollie pub -d $user ./small a; ollie move ./small sqlite:large.db");
  await succeed("ollie backup sqlite:large.db copy.db");
  assert.equal(await succeed("ollie events -e served -f json $bus | wc -l"), `${4 * all.length}\n`);
  assert.match(await succeed("ollie doctor $bus || true"), /^ok +files .*^ok +index /ms);
  return used;
}

/** The first user creates the files. Root can use any file, so it follows only once. */
const ORDERS: readonly (readonly [mode: number, ...users: User[]])[] = [
  [0o2775, "root", "member"],
  [0o770, "member", "root", "owner"],
  [0o700, "root", "owner"],
];

for (const [mode, ...users] of ORDERS) {
  Deno.test(`each subcommand works for ${users.join(", then ")} in a bus of mode ${mode.toString(8)}`, async () => {
    using machine = new Machine(mode);
    const subcommands = await subcommandNames();
    for (const [at, user] of users.entries()) {
      const used = await useEverything(machine, user, users.slice(0, at));
      assert.deepEqual(subcommands.filter((name) => !used.has(name)), []);
    }
    await machine.succeed(users[0], "ollie later cancel $bus beat");
    for (const user of users) {
      await machine.succeed(user, "ollie pub --header a=b -d 1 $bus n; ollie prune --force --keep 1 $bus");
    }
    // A killed process may leave a temporary file that has not got its owner yet.
    const lasting = "find $bus -name tmp -prune -o -name barriers -prune -o -name 'unfinished-*' -prune -o";
    const wrong = `\\( -user root -o ! -group ${GROUP} -perm /020 \\) -print`;
    assert.equal(await machine.succeed("root", `${lasting} ${wrong}`), "");
  });
}

for (const user of ["root", "member", "reader"] as const) {
  Deno.test(`the cursor of the ${user} gets a gap exactly if the owner has pruned events that it has not seen`, async () => {
    using machine = new Machine(0o2775);
    const publish = (first: number, last: number) => `seq ${first} ${last} | ollie pub -l $bus n`;
    const resume = async () => {
      const { stdout, stderr } = await machine.run(user, "ollie events --cursor cursor $bus");
      return [stdout, /removed before they were read/.test(stderr) ? "gap" : stderr];
    };
    await machine.succeed("owner", publish(1, 1));
    assert.deepEqual(await resume(), ["1\n", ""]);
    await machine.succeed("owner", `${publish(2, 6)}; ollie prune --keep 1 $bus`);
    assert.deepEqual(await resume(), ["6\n", "gap"]);
    await machine.succeed("owner", `${publish(7, 8)}; ollie prune --keep 2 $bus`);
    assert.deepEqual(await resume(), ["7\n8\n", ""]);
  });
}

Deno.test("a bus that root creates in the directory of a user belongs to that user", async () => {
  using machine = new Machine(0o700);
  await machine.succeed("root", "ollie pub -d 1 ../owner/a/bus");
  await using hub = machine.start("root", "hub --listen 127.0.0.1:0 ../owner/b");
  await hub.listening();
  await machine.succeed("owner", "ollie pub -d 2 a/bus; ollie pub -d 2 b");
});

Deno.test("another user can read no event of a new bus, or of its copies", async () => {
  using machine = new Machine(0o755);
  await machine.succeed(
    "owner",
    `umask 022; cd ../shared; . <(ollie completions --pub)
    for address in $bus ./new sqlite:new.db; do
      seq 2 | ollie pub -l --header a=hunter $address hunter; ollie_pub -d hunter $address hunter
      ollie work -g g --drain $address -- cat; ollie prune --keep 2 $address
    done
    ollie backup sqlite:new.db backup.db; ollie move ./new sqlite:moved.db`,
  );
  const search = "set +e; grep -rl hunter $bus ../shared; find $bus ../shared -name '*hunter*'";
  assert.notEqual((await machine.run("owner", search)).stdout, "");
  assert.equal((await machine.run("reader", search)).stdout, "");
});

Deno.test("doctor accepts a bus in a directory that its owner has made under the umask 002", async () => {
  using machine = new Machine(0o700);
  const script = "umask 002; mkdir own; ollie pub -d 1 ./own; ollie doctor ./own || true";
  assert.match(await machine.succeed("owner", script), /^ok +files/m);
});

Deno.test("a hub of root resumes its clients after a restart on the bus of a user", async () => {
  using machine = new Machine(0o755);
  const resume = async () => {
    await using hub = machine.start("root", "hub --listen 127.0.0.1:0 $bus");
    const address = (await hub.listening()).replace("http", "ws");
    return await machine.succeed("reader", `ollie events --cursor cursor ${address}`);
  };
  await machine.succeed("owner", "ollie pub -d 1 $bus");
  assert.equal(await resume(), "1\n");
  await machine.succeed("owner", "ollie pub -d 2 $bus");
  assert.equal(await resume(), "2\n");
});

for (const wrong of ["events", "work/groups.db", "index/lock"]) {
  Deno.test(`doctor names ${wrong} if only root may use it, and its remedy works`, async () => {
    using machine = new Machine(0o2770);
    const use =
      "ollie pub --header a=b --key $RANDOM -d 1 $bus; ollie pub --in 1h -d 1 $bus; ollie work -g g --drain $bus -- true";
    await machine.succeed("owner", use);
    await machine.succeed("root", `chown root:root $bus/${wrong}; chmod go= $bus/${wrong}`);
    const { code, stdout } = await machine.run("member", "ollie doctor $bus");
    const problem = /^problem +files +you cannot read (\S+) .* as root: (.*); then as its owner: (.*)$/m;
    const [, path, asRoot, asOwner] = problem.exec(stdout) ?? [];
    assert.deepEqual([code, path], [1, `${machine.bus}/${wrong}`], stdout);
    assert.match((await machine.run("root", "ollie doctor $bus")).stdout, /^problem +files +the owner of the bus/m);
    await machine.succeed("root", `cd $bus; ${asRoot}`);
    await machine.succeed("owner", `cd $bus; ${asOwner}`);
    assert.match(await machine.succeed("member", `${use}; ollie doctor $bus || true`), /^ok +files/m);
  });
}
