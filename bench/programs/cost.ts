/**
 * Input cost of a long conversation, as a multiple of the minimum that knows the future.
 * Without a file it plays generated conversations of an agent.
 */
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
    printRow(name, ...cells);
  }
}

const given = await readArguments().catch(refuse);
await printTable(given.setting, given.subjects);
