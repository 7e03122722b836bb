/** Windows with `recall_tokens`: how often they have all evidence for a question, and how long a read takes. */
import { call } from '../../test/support/processes.ts';
import { warmUp } from '../load/loops.ts';
import { median } from '../report/summary.ts';
import { printHead, printRow } from '../report/table.ts';
import { printShares } from './hits.ts';
import type { Sample, Turn } from './locomo.ts';

const BUDGET = 4000;
const RECALL = 1000;
const SIZES = [1000, 10_000, 100_000];
const READS = 100;
const BATCH = 1000;

interface Window {
  readonly messages: readonly {
    readonly seq?: number;
    readonly parts: readonly { text: string }[];
  }[];
  readonly used_tokens: number;
  readonly recalled?: {
    readonly seqs: readonly number[];
    readonly tokens: number;
    readonly complete: boolean;
    readonly meaning?: boolean;
  };
}

async function post(url: string, body: object): Promise<void> {
  const { status, text } = await call(url, 'POST', body);
  if (status >= 300) throw new Error(text);
}

/** `isOneByOne`: as a chat grows, so that its window is anywhere between its target and its trigger. */
async function fill(
  context: string,
  turns: readonly Turn[],
  { recall = RECALL, isOneByOne = false },
) {
  const policy = { strategy: 'last_n', config: { recall_tokens: recall } };
  const create = { token_budget: BUDGET, policy };
  const step = isOneByOne ? 1 : BATCH;
  for (let at = 0; at < turns.length; at += step) {
    const messages = turns.slice(at, at + step).map(({ role, content }) => ({ role, content }));
    await post(`${context}/messages`, { messages, create });
  }
}

async function windowFor(context: string, question: string) {
  await post(`${context}/messages`, { message: { role: 'user', content: question } });
  const began = performance.now();
  const { text } = await call(`${context}/context`);
  const ms = performance.now() - began;
  const window: Window = JSON.parse(text);
  if (!(window.used_tokens <= BUDGET) || window.recalled?.meaning === false)
    throw new Error(text.slice(-300));
  return { window, ms };
}

/** Each conversation is one context, and each question follows its last turn. */
export async function measureEvidence(
  url: string,
  samples: readonly Sample[],
  embedded: () => Promise<void>,
): Promise<void> {
  for (const recall of [0, RECALL, 2 * RECALL]) {
    const results: boolean[][] = [];
    const ofRare: boolean[] = [];
    const tokens: number[] = [];
    for (const [index, { sessions, questions }] of samples.entries()) {
      const context = `${url}/v1/contexts/c-${recall}-${index}`;
      const turns = sessions.flat();
      await fill(context, turns, { recall, isOneByOne: true });
      await embedded();
      const rare = rareWordsOf(turns);
      const hits: boolean[] = [];
      for (const { text, evidence } of questions) {
        const { window } = await windowFor(context, text);
        const shown = bare(window.messages.map(({ parts }) => parts[0]?.text).join());
        const seqs = [
          ...window.messages.map(({ seq = 0 }) => seq),
          ...(window.recalled?.seqs ?? []),
        ];
        const whole = seqs
          .flatMap((seq) => turns[seq - 1] ?? [])
          .filter(({ content }) => shown.includes(bare(content)));
        const isHit = evidence.every((id) => whole.some((turn) => turn.id === id));
        const namesRareWord = (id: string) => wordsOf(text).some((word) => rare.get(word) === id);
        hits.push(isHit);
        if (evidence.every(namesRareWord)) ofRare.push(isHit);
        tokens.push(window.recalled?.tokens ?? 0);
        await post(`${context}/rewind`, { to_seq: turns.length });
      }
      results.push(hits);
    }
    console.log(`token_budget ${BUDGET}, recall_tokens ${recall}:`);
    printShares(results);
    console.log(`with a rare word: ${ofRare.filter(Boolean).length} of ${ofRare.length}`);
    console.log(`median of recalled tokens: ${median(tokens)}`);
  }
}

function wordsOf(text: string): string[] {
  return text.toLowerCase().match(/\w+/g) ?? [];
}

/** For each word, the id of the only turn that has it; '' if several do. */
function rareWordsOf(turns: readonly Turn[]): Map<string, string> {
  const ids = new Map<string, string>();
  for (const { id, content } of turns) {
    for (const word of new Set(wordsOf(content))) ids.set(word, ids.has(word) ? '' : id);
  }
  return ids;
}

function bare(text: string): string {
  return text.replaceAll(/\s+/g, '');
}

/** Each worker asks in a context of its own, which soon outgrows its window. */
function warmUpReads(url: string, turns: readonly Turn[], seconds: number): Promise<void> {
  return warmUp(seconds, async (worker) => {
    const context = `${url}/v1/contexts/warm-up-${worker}`;
    await fill(context, turns.slice(0, 50), {});
    await windowFor(context, turns[0]?.content ?? '');
  });
}

/** Each read is the first after a new question. */
export async function measureReads(
  url: string,
  samples: readonly Sample[],
  warmup: number,
): Promise<void> {
  const all = samples.flatMap(({ sessions }) => sessions.flat());
  const questions = samples.flatMap((sample) => sample.questions);
  await warmUpReads(url, all, warmup);
  printHead('Messages', 'recall_tokens', 'Median ms', 'First read, ms', 'Incomplete');
  for (const [size, recall] of [...SIZES.map((count) => [count, RECALL]), [10_000, 0]] as [
    number,
    number,
  ][]) {
    const context = `${url}/v1/contexts/timed-${size}-${recall}`;
    const turns = Array.from({ length: size }, (_, i): Turn => {
      const turn = all[i % all.length] as Turn;
      // Equal texts would be ranked as repeats.
      return { ...turn, content: `${turn.content} ${Math.floor(i / all.length)}` };
    });
    await fill(context, turns, { recall });
    const times: number[] = [];
    let incomplete = 0;
    for (let i = 0; i < READS; i++) {
      const { text = '' } = questions[Math.floor((i * questions.length) / READS)] ?? {};
      const { window, ms } = await windowFor(context, text);
      times.push(ms);
      if (window.recalled?.complete === false) incomplete++;
      await post(`${context}/messages`, { message: { role: 'assistant', content: 'I see.' } });
    }
    printRow(size, String(recall), median(times), times[0], String(incomplete));
  }
}
