/**
 * `ollie completions`: prints a script that completes command lines of ollie in a shell. The script contains the tables
 * of the subcommands, and does not run ollie. The function of `--pub` publishes from a shell. It runs ollie only for
 * the cases that it cannot handle itself.
 *
 * @module
 */
import { UsageError } from "../../errors.ts";
import { checkOperands, formatList, HELP_OPTION, parseArgs, parseChoice } from "../../options/args.ts";
import { getBackendOptions } from "../../options/backend.ts";
import { type Command, type DescribedCommand, loadCommands, type Subcommands } from "../../options/command.ts";
import { printResult } from "../../output/stdout.ts";
import { dropPermissionsExcept } from "../../sandbox/permissions.ts";
import { generateBashCompletions } from "./bash.ts";
import { generateFishCompletions } from "./fish.ts";
import { generateZshCompletions } from "./zsh.ts";

const SHELLS = { bash: "4 or later", zsh: "5 or later", fish: "3.4 or later" } as const;
const GENERATORS: Readonly<
  Record<keyof typeof SHELLS, (commands: readonly DescribedCommand[]) => string | Promise<string>>
> = {
  bash: generateBashCompletions,
  zsh: generateZshCompletions,
  fish: generateFishCompletions,
};

const options = {
  pub: { help: "print the function ollie_pub, which publishes from bash or zsh without starting ollie" },
  ...HELP_OPTION,
} as const;

/** The subcommand's definition, from which its help, completions and manual page are made. */
export const command: Command = {
  name: "completions",
  operands: [{ value: "SHELL", optional: true, words: SHELLS }],
  description: `Print a script that gives a shell tab completion for the subcommands, options and values of ollie.

Run the script when the shell starts, or save it where the shell finds it. Save it again after an update of ollie.

With --pub, print the shell function ollie_pub instead. It takes the arguments of ollie pub, and publishes into a
directory, or with curl to a hub, much faster. For other buses, and for options that it does not support, it runs ollie pub.`,
  options,
  examples: [
    ['eval "$(ollie completions bash)"', "enable completion in bash, with this line in ~/.bashrc"],
    ['eval "$(ollie completions zsh)"', "enable completion in zsh, with this line after compinit in ~/.zshrc"],
    ["ollie completions zsh > ~/.zfunc/_ollie", "install it for zsh, if ~/.zfunc is in $fpath before compinit"],
    ["ollie completions fish > ~/.config/fish/completions/ollie.fish", "install completion for fish"],
    ['eval "$(ollie completions --pub)"; ollie_pub -d red /tmp/a color', "publish from bash or zsh, in a few ms"],
  ],
};

/** Runs `ollie completions`. */
export async function run(args: readonly string[], subcommands: Subcommands): Promise<number> {
  const { values, operands } = parseArgs(options, args);
  checkOperands(operands, values.pub ? 0 : 1);
  if (values.pub) {
    const script = await Deno.readTextFile(new URL("ollie_pub.sh", import.meta.url));
    dropPermissionsExcept();
    await printResult(script);
    return 0;
  }
  if (operands.length === 0) throw new UsageError(`name the shell: ${formatList(Object.keys(SHELLS), "or")}`);
  const shell = parseChoice(SHELLS, operands[0], "SHELL");
  const commands = (await loadCommands(subcommands)).map((command) => ({
    ...command,
    options: { ...command.options, ...getBackendOptions(command) },
  }));
  const script = await GENERATORS[shell](commands);
  dropPermissionsExcept();
  await printResult(script);
  return 0;
}
