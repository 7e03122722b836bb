/** `fastpaca completion`: completes commands, options and the ids of conversations in bash, zsh and fish. */
import tab from '@bomb.sh/tab/commander';
import type { Command } from 'commander';
import { authorize } from './connection.ts';
import { eachContext } from './listing.ts';
import { print } from './terminal.ts';

/** Completion must not wait for a slow node. */
const TIMEOUT_MS = 2000;
const IDS_MAX = 50;

/** That of the package needs functions that not every bash has. */
const BASH = `_fastpaca() {
  local typed=\${COMP_LINE:0:COMP_POINT} words last line
  read -ra words <<< "$typed"
  [[ $typed == *' ' ]] && words+=('')
  last=\${words[\${#words[@]}-1]}
  COMPREPLY=()
  while IFS= read -r line; do
    # Bash takes only what follows a colon.
    [[ $line == :* ]] || { line=\${line%%$'\\t'*}; COMPREPLY+=("\${line#"\${last%"\${last##*[:=]}"}"}"); }
  done < <(fastpaca complete -- "\${words[@]:1}" 2> /dev/null)
}
complete -o default -F _fastpaca fastpaca`;

export function addCompletion(program: Command): void {
  const completion = tab(program, { completionCommandName: 'completion' });
  let ids: readonly string[] = [];
  for (const command of program.commands) {
    const id = command.registeredArguments.find((argument) => argument.name() === 'id');
    if (id !== undefined) completion.commands.get(command.name())?.argument('id', (complete) => ids.forEach((each) => complete(each, '')), id.variadic);
  }
  const [scripts, answers] = ['completion', 'complete'].map((name) => program.commands.find((command) => command.name() === name));
  scripts
    ?.summary('complete commands and ids with the tab key')
    .description('Print the script with which a shell completes commands, options and ids.')
    .addHelpText('after', '\nAdd this to ~/.bashrc or ~/.zshrc:\n  source <(fastpaca completion bash)        or zsh\nOr to ~/.config/fish/config.fish:\n  fastpaca completion fish | source')
    .action((shell: string) => (shell === 'bash' ? print(BASH) : completion.setup('fastpaca', 'fastpaca', shell)));
  // The scripts ask it with `fastpaca complete -- WORDS`.
  answers?.action(async (words: readonly string[]) => {
    const last = words.at(-1) ?? '';
    // The first word is a command.
    if (words.length > 1 && !last.startsWith('-')) ids = await idsFrom(answers, last);
    completion.parse([...words]);
  });
}

/** None if no node answers. */
async function idsFrom(command: Command, prefix: string): Promise<readonly string[]> {
  const ids: string[] = [];
  try {
    const signal = AbortSignal.timeout(TIMEOUT_MS);
    for await (const { id } of eachContext(await authorize(command, { signal }), { prefix, limit: IDS_MAX, signal })) ids.push(id);
  } catch {
    // Commands and options can still be completed.
  }
  return ids;
}
