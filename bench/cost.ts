/**
 * Input cost of a long conversation, as a multiple of the minimum that knows the future. Prints the
 * table of docs/benchmarks.md. Without a file it plays generated conversations of an agent.
 */
import { parseArgs } from 'node:util';
import { chatsOf, synthetic } from './chats.ts';
import {
  billOf,
  minimumOf,
  type Bill,
  type Call,
  type Setting,
  type Subject,
} from './cost/bill.ts';
import { Conversation, tokensOf } from './cost/conversation.ts';
import { langChainSubjects } from './cost/langchain.ts';
import { parsePrices } from './cost/prices.ts';
import { SDK_SUBJECTS } from './cost/sdks.ts';
import { BY_HAND, STORE_SUBJECTS } from './cost/store.ts';
import { missingPackage } from './packages/index.ts';

const USAGE =
  'npm run bench -- cost [FILE.jsonl] [--budget 32000] [--kept 8000] ' +
  '[--prices MODEL|WRITE,READ] [--only TEXT]';
const OPTIONS = {
  budget: { type: 'string', default: '32000' },
  kept: { type: 'string', default: '8000' },
  prices: { type: 'string', default: 'gpt-6-sol' },
  only: { type: 'string', default: '' },
} as const;
const GENERATED = { visits: 40, tokens: 4000 };

function parseTokens(flag: string, text: string): number {
  if (/^[1-9]\d{0,7}$/.test(text)) return Number(text);
  throw new Error(`${flag} must be a number of tokens, not "${text}".`);
}

async function readArguments(): Promise<{ setting: Setting; subjects: Subject[] }> {
  const { values, positionals } = parseArgs({ allowPositionals: true, options: OPTIONS });
  const budget = parseTokens('--budget', values.budget);
  const kept = parseTokens('--kept', values.kept);
  if (kept >= budget) throw new Error(`--kept (${kept}) must be below --budget (${budget}).`);
  const prices = parsePrices(values.prices);
  const [file, second] = positionals;
  if (second !== undefined) throw new Error(`Give one file; "${second}" is a second one.`);
  const conversation = new Conversation(
    file === undefined
      ? Array.from({ length: GENERATED.visits }, (_, i) => synthetic(GENERATED.tokens, i + 1))
      : await chatsOf(file),
  );
  if (conversation.calls.length === 0) throw new Error(`${file} has no answer of an assistant.`);
  const install = missingPackage('langchain');
  if (install !== null) process.stderr.write(`LangChain is left out. To add it: ${install}\n`);
  const langChain = install === null ? await langChainSubjects() : [];
  const all = [...STORE_SUBJECTS, ...langChain, ...SDK_SUBJECTS, ...BY_HAND];
  const subjects = all.filter(({ name }) => name.includes(values.only));
  if (subjects.length === 0) throw new Error(`No subject has "${values.only}" in its name.`);
  print(file ?? 'Generated conversations');
  return { setting: { conversation, budget, kept, prices, isCold: false }, subjects };
}

async function billsOf(subject: Subject, setting: Setting): Promise<{ warm: Bill; cold: Bill }> {
  const calls: Call[] = [];
  for await (const call of subject.calls(setting)) calls.push(call);
  const recorded = { name: subject.name, calls: () => calls };
  return {
    warm: await billOf(recorded, setting),
    cold: await billOf(subject.seesPauses ? subject : recorded, { ...setting, isCold: true }),
  };
}

function cheapest(bills: readonly Bill[]): Bill {
  return bills.reduce((best, bill) => (bill.cost < best.cost ? bill : best));
}

function percents(...shares: number[]): string {
  const texts = shares.map((share) => (Number.isNaN(share) ? '–' : `${(100 * share).toFixed(1)}%`));
  return [...new Set(texts)].join(' / ');
}

function print(line: string): void {
  process.stdout.write(`${line}\n`);
}

async function printTable(setting: Setting, subjects: readonly Subject[]): Promise<void> {
  const { conversation, budget, kept, prices } = setting;
  const least = { warm: minimumOf(setting), cold: minimumOf({ ...setting, isCold: true }) };
  print(`${conversation.calls.length} calls, ${tokensOf(conversation.log)} tokens`);
  print(`Budget ${budget}, kept ${kept}, cache write ${prices.write}, cache read ${prices.read}`);
  print(`Minimum in input tokens: ${least.warm.toFixed(0)} warm, ${least.cold.toFixed(0)} cold\n`);
  print('| Window | Warm | Cold | Ids shown | Budget filled | Guarantee kept |');
  print('|---|--:|--:|--:|--:|--:|');
  // Subjects of one name are settings of one program. The cheapest counts.
  for (const name of new Set(subjects.map((one) => one.name))) {
    const bills = [];
    for (const one of subjects) if (one.name === name) bills.push(await billsOf(one, setting));
    const warm = cheapest(bills.map((one) => one.warm));
    const cold = cheapest(bills.map((one) => one.cold));
    const cells = [
      (warm.cost / least.warm).toFixed(3),
      (cold.cost / least.cold).toFixed(3),
      percents(warm.idsShown, cold.idsShown),
      percents(warm.filled, cold.filled),
      percents(warm.guaranteeKept, cold.guaranteeKept),
    ];
    print(`| ${name} | ${cells.join(' | ')} |`);
  }
}

const given = await readArguments().catch((error: Error) => {
  process.stderr.write(`${error.message}\nUsage: ${USAGE}\n`);
  process.exit(2);
});
await printTable(given.setting, given.subjects);
