/** `fastpaca window`: what the model sees of a conversation, and why. */
import { Option, type Command } from 'commander';
import type { components } from '../../../sdk/src/client/api.ts';
import { recalledSeqs } from '../../../sdk/src/client/recalled.ts';
import type { Client, Context, Provider, Window } from '../../../sdk/src/index.ts';
import { summarySentences, summaryState } from '../diagnostics/compactions.ts';
import { byReason, type Omitted } from '../diagnostics/omissions.ts';
import { endsWithOwnRequest, loadNextAnswer, NOT_SENT, requestText } from '../diagnostics/own-requests.ts';
import { MAY_DIFFER, recallSentences } from '../diagnostics/recalled.ts';
import { connect, isJson } from '../connection.ts';
import { counted, note, print, printJson, style, table } from '../terminal.ts';
import { wholeNumber } from './ls.ts';

type Explanation = components['schemas']['Explanation'];

const EXPLAINED_MAX = 1000;
const REQUEST_MEMBERS = ['system', 'instructions', 'systemInstruction', 'messages', 'input', 'contents'];

interface Options {
  readonly explain?: true;
  readonly for?: Provider | 'openai-responses' | 'gemini' | 'bedrock';
  readonly atVersion?: number;
  readonly configRevision?: number;
  readonly budget?: number;
  readonly full?: true;
}

export function window(program: Command): void {
  const command = program
    .command('window')
    .summary('show what the model sees, and why')
    .description('Show the window of a conversation: the messages that the model sees.')
    .argument('<id>', 'conversation')
    .option('--explain', 'for each message whether the model sees it, and why not')
    .addOption(new Option('--for <provider>', 'print the JSON that this provider takes; with --explain, the parts that it leaves out').choices(['openai', 'anthropic', 'ai-sdk', 'openai-responses', 'gemini', 'bedrock']))
    .option('--at-version <version>', 'as it was at this version', wholeNumber)
    .option('--config-revision <revision>', 'with --at-version: with these later settings', wholeNumber)
    .option('--budget <tokens>', 'with another budget', wholeNumber)
    .option('--full', 'also the whole input and result of each tool call')
    .action(async (id: string, options: Options) => {
      const client = await connect(command);
      const query = { at_version: options.atVersion, config_revision: options.configRevision, budget_tokens: options.budget };
      const context = client.context(id);
      const isSent = !(await noteOwnRequest(client, id, options.atVersion));
      if (options.explain === true) {
        await explain(client, id, { ...options, isSent }, isJson(command));
        return isJson(command) ? undefined : printSummary(context, await context.window({ ...query, attachments: 'links' }));
      }
      if (options.for !== undefined) {
        // As JSON: the client's window() would turn Bedrock's files into bytes.
        const answer: Record<string, unknown> = await client.request({ path: `/contexts/${encodeURIComponent(id)}/context`, query: { ...query, for: options.for } });
        return isJson(command) ? printJson(answer) : print(JSON.stringify(Object.fromEntries(REQUEST_MEMBERS.map((name) => [name, answer[name]])), null, 2));
      }
      const window = await context.window({ ...query, attachments: 'links' });
      if (isJson(command)) return printJson(window);
      const { renderTurns, Transcript } = await import('../transcript.ts');
      const transcript = new Transcript();
      const turns = window.messages.map((message) => transcript.add(message));
      if (turns.length > 0) print(`${renderTurns(turns, options)}\n`);
      const notes = [
        ...(window.truncated ? ['some messages do not fit the budget'] : []),
        ...(window.over_budget ? ['over the budget'] : []),
        ...(window.needs_compaction ? ['needs compaction'] : []),
      ];
      print(style('dim', [`${counted(window.messages.filter((one) => recalledSeqs(one) === null).length, 'message')}, ${window.used_tokens.toLocaleString('en')} of ${counted(window.token_budget, 'token')}, version ${window.version}`, ...notes].join('; ')));
      await printSummary(context, window);
    });
}

/** Whether the model got another request than the window of `version`, or of now. Says so on stderr. */
async function noteOwnRequest(client: Client, id: string, version: number | undefined): Promise<boolean> {
  const answer = version === undefined ? null : await loadNextAnswer(client, { id, version });
  if (answer !== null) {
    if (answer.request !== null) note(`the stored window was never sent for answer #${answer.message.seq}. ${requestText(answer.request)}`);
    return answer.request !== null;
  }
  const differed = endsWithOwnRequest(await client.context(id).window({ at_version: version, attachments: 'links' }));
  if (differed) note(NOT_SENT);
  return differed;
}

export async function printSummary(context: Context, shown: Window): Promise<void> {
  const info = await context.info();
  for (const sentence of [...summarySentences(summaryState(shown, info)), ...recallSentences(shown)]) print(style('dim', sentence));
  if (shown.version < info.version && shown.recalled?.meaning !== undefined) print(style('dim', MAY_DIFFER));
}

const STATES = {
  in: { label: 'in', format: 'green' },
  stripped: { label: 'in part', format: 'yellow' },
  dropped: { label: 'left out', format: 'red' },
  summarised: { label: 'summarised', format: 'magenta' },
  recalled: { label: 'recalled', format: 'cyan' },
} as const;

/** See docs/windows.md#explain-a-window. */
const REASONS = {
  skip_parts: 'old tool parts cut',
  last_n: 'oldest cut',
  steps: 'first steps cut',
  late_result: 'result came too late',
  bounds: 'too many messages',
  compact: 'compacted',
  budget: 'over budget',
  cache_cost: 'cut to save cost',
  cache_expired: 'cut after a pause',
  mask: 'old result masked',
  max_result_tokens: 'long result shortened',
} as const;

function reasonOf({ state, rule, at_version: version, returned_at_version: returned, parts_shrunk: shrunk }: Explanation['messages'][number]): string {
  const reasons = returned == null ? [] : [`returned at version ${returned}`];
  if (rule === 'budget' && state === 'dropped') reasons.push(REASONS.budget);
  if (rule !== null && rule !== 'budget') reasons.push(`${REASONS[rule]}${version === null ? '' : ` at version ${version}`}`);
  if (shrunk?.some((part) => part.rule === 'budget') === true) reasons.push('result shortened to fit');
  return reasons.join(', ');
}

async function explain(client: Client, id: string, { atVersion, configRevision, budget, for: provider, isSent }: Options & { readonly isSent: boolean }, asJson: boolean): Promise<void> {
  const path = `/contexts/${encodeURIComponent(id)}/context`;
  const explained: Explanation['messages'] = [];
  const texts = new Map<number, string>();
  const { lineOf, Transcript } = await import('../transcript.ts');
  const transcript = new Transcript();
  let first: Explanation | null = null;
  for (let next: number | null = 1; next !== null; ) {
    const query = { explain: true, from_seq: next, limit: EXPLAINED_MAX, budget_tokens: budget, at_version: first?.version ?? atVersion };
    const read = (more: object): Promise<Explanation> => client.request({ path, query: { ...query, ...more } });
    // All pages show one version with the same settings. Each would list the omitted parts of the whole window.
    const page: Explanation = await read(first === null ? { config_revision: configRevision, for: provider } : { config_revision: first.config_revision });
    if (asJson) page.messages.forEach(printJson);
    first ??= page;
    explained.push(...page.messages);
    next = page.next_seq;
  }
  if (asJson && first?.omitted !== undefined) printJson({ omitted: first.omitted });
  if (asJson && first?.recalled !== undefined) printJson({ recalled: first.recalled });
  if (asJson || first === null) return;
  for await (const message of client.context(id).messages({ attachments: 'links' })) texts.set(message.seq, lineOf(transcript.add(message)));
  // In the unit of used_tokens.
  const scaled = (count: number): number => Math.round(count * first.arithmetic.calibration);
  const recalled = new Set(first.recalled?.seqs);
  const stateOf = ({ seq, state }: Explanation['messages'][number]) => STATES[recalled.has(seq) ? 'recalled' : state];
  print(
    table(
      [
        { title: 'MESSAGE', cell: ({ seq }) => `#${seq}`, align: 'right' },
        { title: 'WINDOW', cell: (one) => stateOf(one).label, style: (one) => stateOf(one).format },
        { title: 'TOKENS', cell: ({ tokens_shown: shown, token_count: all }) => (shown === all ? String(scaled(all)) : `${scaled(shown)} of ${scaled(all)}`), align: 'right' },
        { title: 'WHY', cell: reasonOf },
        { title: 'TEXT', cell: ({ seq }) => texts.get(seq) ?? '', isText: true },
      ],
      explained,
    ),
  );
  const { budget: tokens, used_tokens: used, sum } = first.arithmetic;
  print(`\n${style('dim', `${isSent ? 'The model sees' : 'The stored window has'} ${counted(sum.messages, 'message')}: ${used.toLocaleString('en')} of ${counted(tokens, 'token')}, version ${first.version}.`)}`);
  if (first.omitted !== undefined) printOmitted(first.omitted);
}

function printOmitted(omitted: readonly Omitted[]): void {
  print(`\nOf these messages, the format leaves out ${omitted.length === 0 ? 'no part.' : `${counted(omitted.length, 'part')}:`}`);
  for (const { reason, places } of byReason(omitted)) print(`\n${style('yellow', reason)}\n  ${places.join('\n  ')}`);
}
