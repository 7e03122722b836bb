/**
 * Input cost of a long conversation, as a multiple of the minimum that knows the future.
 * Without a file it plays generated conversations of an agent.
 */
import { DEFAULT_CONFIG } from '../../src/contexts/index.ts';
import { chatsOf, synthetic } from '../chats.ts';
import {
  billOf,
  minimumOf,
  type Bill,
  type Call,
  type Setting,
  type Subject,
} from '../cost/bill.ts';
import { Conversation, tokensOf } from '../cost/conversation.ts';
import { langChainSubjects } from '../cost/langchain.ts';
import { parsePrices } from '../cost/prices.ts';
import { SDK_SUBJECTS } from '../cost/sdks.ts';
import { BY_HAND, STORE_SUBJECTS } from '../cost/store.ts';
import { flag, operand, optional, repeated, whole } from '../flags.ts';
import { missingPackage } from '../packages/index.ts';
import { refuse, startProgram } from '../program.ts';
import { printHead, printRow } from '../report/table.ts';

const GENERATED = { visits: 40, tokens: 4000 };
const DEFAULTS = 'Fastpaca, no settings';
const TRIMMING = 'LangChain, `trimMessages`, best trigger';

const options = startProgram('cost [FILE]', {
  file: operand(optional(String, 'conversations as JSONL (generated ones)')),
  budget: flag(whole, '32000', 'token budget'),
  kept: flag(whole, '8000', 'newest tokens that each window must keep'),
  prices: flag(parsePrices, 'gpt-6-sol', 'a model, or the cache prices WRITE,READ'),
  only: repeated(String, 'text in the names of the measured subjects'),
});

async function readArguments(): Promise<{ setting: Setting; subjects: Subject[] }> {
  const { file, budget, kept, prices, only } = options;
  if (kept >= budget) throw new Error(`--kept (${kept}) must be below --budget (${budget}).`);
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
  const unknown = only.find((text) => !all.some(({ name }) => name.includes(text)));
  if (unknown !== undefined) throw new Error(`No subject has "${unknown}" in its name.`);
  const isNamed = ({ name }: Subject): boolean => only.some((text) => name.includes(text));
  const subjects = only.length === 0 ? all : all.filter(isNamed);
  console.log(file ?? 'Generated conversations');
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

/** Subjects of one name are settings of one program. The cheapest counts. */
async function cheapestOf(name: string, subjects: readonly Subject[], setting: Setting) {
  const bills = [];
  for (const one of subjects) if (one.name === name) bills.push(await billsOf(one, setting));
  return {
    warm: cheapest(bills.map((one) => one.warm)),
    cold: cheapest(bills.map((one) => one.cold)),
  };
}

function cheapest(bills: readonly Bill[]): Bill {
  return bills.reduce((best, bill) => (bill.cost < best.cost ? bill : best));
}

function percents(...shares: number[]): string {
  const texts = shares.map((share) => (Number.isNaN(share) ? '–' : `${(100 * share).toFixed(1)}%`));
  return [...new Set(texts)].join(' / ');
}

async function printTable(setting: Setting, subjects: readonly Subject[]): Promise<void> {
  const { conversation, budget, kept, prices } = setting;
  const least = { warm: minimumOf(setting), cold: minimumOf({ ...setting, isCold: true }) };
  console.log(`${conversation.calls.length} calls, ${tokensOf(conversation.log)} tokens`);
  console.log(
    `Budget ${budget}, kept ${kept}, cache write ${prices.write}, cache read ${prices.read}`,
  );
  console.log(
    `Minimum in input tokens: ${least.warm.toFixed(0)} warm, ${least.cold.toFixed(0)} cold`,
  );
  printHead('Window', 'Warm', 'Cold', 'Ids shown', 'Budget filled', 'Guarantee kept');
  for (const name of new Set(subjects.map((one) => one.name))) {
    const { warm, cold } = await cheapestOf(name, subjects, setting);
    const cells = [
      (warm.cost / least.warm).toFixed(3),
      (cold.cost / least.cold).toFixed(3),
      percents(warm.idsShown, cold.idsShown),
      percents(warm.filled, cold.filled),
      percents(warm.guaranteeKept, cold.guaranteeKept),
    ];
    printRow(name, ...cells);
  }
}

/** The defaults keep more than `--kept`. Here the trimming must keep as much as they do. */
async function printEqualMemory(asked: Setting, subjects: readonly Subject[]): Promise<void> {
  if (![DEFAULTS, TRIMMING].every((name) => subjects.some((one) => one.name === name))) return;
  const kept = Math.floor(asked.budget * DEFAULT_CONFIG.policy.targetRatio);
  const ours = await cheapestOf(DEFAULTS, subjects, { ...asked, kept });
  const theirs = await cheapestOf(TRIMMING, subjects, { ...asked, kept });
  console.log(`\nEqual memory: both cut to ${kept} tokens. The cost of tuned trimming is 1.`);
  printHead('Equal memory', 'Warm', 'Cold', 'Ids shown', 'Budget filled');
  for (const [name, { warm, cold }] of Object.entries({
    Defaults: ours,
    'Tuned trimming': theirs,
  })) {
    const costs = [warm.cost / theirs.warm.cost, cold.cost / theirs.cold.cost];
    const shares = [percents(warm.idsShown, cold.idsShown), percents(warm.filled, cold.filled)];
    printRow(name, ...costs.map((cost) => cost.toFixed(3)), ...shares);
  }
}

const given = await readArguments().catch(refuse);
await printTable(given.setting, given.subjects);
await printEqualMemory(given.setting, given.subjects);
