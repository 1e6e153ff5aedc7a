/** The completions of each shell, tested in the shell itself. */
import { BACKENDS, listSchemes } from "../../../lib/backends/registry.ts";
import { generateBashCompletions } from "../../../lib/cli/commands/completions/bash.ts";
import { generateFishCompletions } from "../../../lib/cli/commands/completions/fish.ts";
import { generateZshCompletions } from "../../../lib/cli/commands/completions/zsh.ts";
import type { DescribedCommand } from "../../../lib/cli/options/command.ts";
import { ollie, subcommandNames } from "../../support/ollie.ts";
import { exists, type TemporaryDirectory, temporaryDirectory } from "../../support/temporary.ts";
import { listOffers, SHELLS, zshList } from "./completing.ts";
import assert from "node:assert/strict";

/** Creates a directory with files, directories and a socket, in which a shell runs. */
function workplace(): TemporaryDirectory {
  const directory = temporaryDirectory();
  for (const name of ["alpha", "a space", "beta"]) Deno.mkdirSync(`${directory.path}/${name}`);
  for (const name of ["afile", "b'file"]) Deno.writeTextFileSync(`${directory.path}/${name}`, "");
  // A socket is completed as a file.
  Deno.writeTextFileSync(`${directory.path}/socket`, "");
  return directory;
}

/** A table of command lines and the completions of their last words. */
type Offers = readonly (readonly [line: string, offered: readonly string[]])[];

const ADDRESSES = BACKENDS.filter(({ name, isShared }) => isShared && name !== "directory").flatMap(listSchemes).sort();

/** The options that every subcommand with a BUS has. */
const BUS = ["--ca", "--channels", "--replicas", "--nats-creds", "--stream"];

/** Options of `ollie pub` that none of the lines below has used. */
const PUB = [
  "--at",
  "--cron",
  "--format",
  "-f",
  "--header",
  "--key",
  "--key-for",
  "--timeout",
  "-W",
  "--in",
  "--json",
  "--keep-going",
  "--max-payload",
  "--retain",
  "-r",
  "--ttl",
  "--priority",
  "--tz",
];

const OFFERS: Offers = [
  ["ollie pu", ["pub"]],
  ["ollie -", ["--help", "--version", "-V", "-h"]],
  ["ollie help su", ["sub"]],
  // Options, long and short, each once unless it may be repeated; none after `--`.
  ["ollie pub --d", ["--data"]],
  ["ollie pub -", [
    ...PUB,
    "--data",
    "--help",
    "--lines",
    ...BUS,
    "--no-sync",
    "--topic",
    "--verbose",
    "-d",
    "-h",
    "-l",
    "-t",
    "-v",
  ]],
  ["ollie pub -d x --lines -", [...PUB, "--help", ...BUS, "--no-sync", "--topic", "--verbose", "-h", "-t", "-v"]],
  ["ollie pub -lv --data=x -", [...PUB, "--help", ...BUS, "--no-sync", "--topic", "-h", "-t"]],
  ["ollie pub -ldx -", [...PUB, "--help", ...BUS, "--no-sync", "--topic", "--verbose", "-h", "-t", "-v"]],
  ["ollie sub -e x --event=y --ev", ["--event"]],
  ["ollie sub -t x --top", ["--topic"]],
  ["ollie sub -t x al", ["alpha"]],
  ["ollie sub --topic x al", ["alpha"]],
  ["ollie hub -f j", ["json"]],
  ["ollie hub --format=j", ["--format=json"]],
  ["ollie sub -- -", []],
  // Values of options: words, files, addresses. An option without a value is followed by an operand.
  ["ollie sub --format ", ["json", "raw", "text"]],
  ["ollie sub --format=j", ["--format=json"]],
  ["ollie sub -f j", ["json"]],
  ["ollie sub -mf j", ["json"]],
  ["ollie sub --count ", []],
  ["ollie sub --cursor ", ["a space", "afile", "alpha", "b'file", "beta", "script", "socket"]],
  ["ollie sub --cursor=af", ["--cursor=afile"]],
  ["ollie serve9p --mode 66", ["660", "666"]],
  ["ollie 9p -a ", ["tcp:", "unix:"]],
  ["ollie 9p -a unix:so", ["unix:socket"]],
  ["ollie 9p --address=unix:so", ["--address=unix:socket"]],
  ["ollie 9p --address=t", ["--address=tcp:"]],
  // Operands, each in its place.
  ["ollie pub ", ["a space", "alpha", "beta", ...ADDRESSES]],
  ["ollie pub al", ["alpha"]],
  ["ollie pub ./b", ["./beta"]],
  ["ollie pub a\\ ", ["a space"]],
  ["ollie pub af", []],
  ["ollie pub u", ["unix:"]],
  ["ollie pub sqlite:so", ["sqlite:socket"]],
  ["ollie pub unix:so", ["unix:socket"]],
  ["ollie pub unix:./so", ["unix:./socket"]],
  ["ollie pub -l alpha ", []],
  ["ollie pub -d x al", ["alpha"]],
  ["ollie pub -- al", ["alpha"]],
  ["ollie hub m", ["mem:"]],
  ["ollie clients ", ["ws://", "wss://"]],
  ["ollie sessions del", ["delete"]],
  ["ollie tick ", ["a space", "alpha", "beta", "sqlite:"]],
  ["ollie 9p ", ["ls", "rdwr", "rdwrs", "read", "stat", "write"]],
  ["ollie 9p -a unix:socket read e", ["error", "event", "event.json"]],
  ["ollie 9p read -a unix:socket p", ["pub", "pub.json"]],
  ["ollie completions ", ["bash", "fish", "zsh"]],
  ["ollie work --order ", ["id", "none", "topic"]],
  ["ollie jobs ret", ["retry"]],
  ["ollie jobs list --state do", ["done"]],
  ["ollie jobs al", ["alpha"]],
  ["ollie jobs retry al", ["alpha"]],
];

for (const shell of SHELLS) {
  Deno.test(`${shell} completes options, values and operands`, async () => {
    using directory = workplace();
    const script = `${directory.path}/script`;
    const { code, bytes, stderr } = await ollie(["completions", shell]);
    assert.deepEqual([code, stderr], [0, ""]);
    Deno.writeFileSync(script, bytes);
    const lines = ["ollie ", ...OFFERS.map(([line]) => line)];
    const offers = await listOffers(shell, lines, { script, directory: directory.path });
    const [subcommands, ...rest] = offers;
    assert.deepEqual(subcommands, [...await subcommandNames(), "help"].sort());
    for (const [i, [line, offered]] of OFFERS.entries()) assert.deepEqual(rest[i], [...offered].sort(), line);
  });
}

Deno.test("bash completes the same if it does not break words at : and =", async () => {
  using directory = workplace();
  const script = `${directory.path}/script`;
  Deno.writeFileSync(script, (await ollie(["completions", "bash"])).bytes);
  const setUp = "COMP_WORDBREAKS=${COMP_WORDBREAKS//[:=]}";
  const offers = await listOffers("bash", OFFERS.map(([line]) => line), { script, directory: directory.path, setUp });
  for (const [i, [line, offered]] of OFFERS.entries()) assert.deepEqual(offers[i], [...offered].sort(), line);
});

Deno.test("bash offers files for the command of ollie work", async () => {
  using directory = workplace();
  const script = `${directory.path}/script`;
  Deno.writeFileSync(script, (await ollie(["completions", "bash"])).bytes);
  const offers = await listOffers("bash", ["ollie work -g g alpha -- af"], { script, directory: directory.path });
  assert.deepEqual(offers, [["afile"]]);
});

Deno.test("zsh loads the completions from a file in its function path", async () => {
  using directory = workplace();
  Deno.mkdirSync(`${directory.path}/functions`);
  Deno.writeFileSync(`${directory.path}/functions/_ollie`, (await ollie(["completions", "zsh"])).bytes);
  const setUp = "fpath=($PWD/functions $fpath); autoload -Uz _ollie; compdef _ollie ollie";
  const asking = { script: "/dev/null", directory: directory.path, setUp };
  assert.deepEqual(await listOffers("zsh", ["ollie pu", "ollie sub -f j"], asking), [["pub"], ["json"]]);
});

/** A text with characters that are special in some shell, in each part of the table. */
const HOSTILE = `it's "$(touch pwned)" \`touch pwned\` [a:b] \\ {c} $HOME %s * ;#`;
const hostile: DescribedCommand = {
  name: "try",
  summary: HOSTILE,
  operands: [{ value: "[A:]B", words: { plain: HOSTILE, "with:colon": HOSTILE, "$(touch pwned)": HOSTILE } }],
  description: HOSTILE,
  options: {
    word: { short: "w", value: "[A:]B", words: { one: HOSTILE, two: HOSTILE }, help: HOSTILE },
    "in-parts": { help: HOSTILE },
  },
  examples: [],
};
const MAKERS = { bash: generateBashCompletions, zsh: generateZshCompletions, fish: generateFishCompletions };

for (const shell of SHELLS) {
  Deno.test(`${shell} treats special characters in descriptions as text`, async () => {
    using directory = workplace();
    const script = `${directory.path}/script`;
    Deno.writeTextFileSync(script, await MAKERS[shell]([hostile]));
    const lines = ["ollie t", "ollie try --", "ollie try p", "ollie try --word ", "ollie try w"];
    const offers = await listOffers(shell, lines, { script, directory: directory.path });
    const [subcommands, options, plain, words, colon] = offers;
    assert.deepEqual(subcommands, ["try"]);
    assert.deepEqual(options, ["--in-parts", "--word"]);
    assert.deepEqual(plain, ["plain"]);
    assert.deepEqual(words, ["one", "two"]);
    assert.deepEqual(colon, ["with:colon"]);
    if (shell === "zsh") {
      for (const [line, name] of [["ollie t", "try"], ["ollie try --w", "--word"], ["ollie try p", "plain"]]) {
        const list = await zshList(line, { script, directory: directory.path });
        assert(list.some((text) => text.trimEnd() === `${name}  -- ${HOSTILE}`), `${list.join("\n")} for ${line}`);
      }
    }
    assert(!exists(`${directory.path}/pwned`), "nothing was run");
  });
}
