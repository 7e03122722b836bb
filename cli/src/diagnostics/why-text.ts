/** A traced phrase (why.ts) in the words of the command line and the console. */
import { counted, numberOf } from '../../../src/base/amounts.ts';
import { summarySentences } from './compactions.ts';
import type { Cause, Loss, Mention, Trace, Verdict } from './why.ts';

export const LABELS: Readonly<Record<Verdict['state'], string>> = {
  had: 'Had it',
  lost: 'Did not have it',
  unsaid: 'Not said yet',
  unavailable: 'Unknown',
  imported: 'Unknown',
  differed: 'Unknown',
};

/** `%` stands for the message that had the phrase last. */
const CAUSES: Readonly<Record<Cause, string>> = {
  last_n: 'The window was full, and a cut removed %',
  skip_parts: 'A cut removed the tool parts or reasoning of %',
  steps: 'The window was full, and a cut removed the first steps of %',
  late_result: 'The window left out %, a result whose call had already left',
  bounds: 'The window reached a bound, and a cut removed %',
  compact: 'A compaction replaced % without keeping the phrase',
  budget: 'The budget had no room for %',
  cache_cost: 'A cut to save cost removed %',
  cache_expired: 'A cut after the prompt cache had expired removed %',
  mask: 'A note replaced the tool result in %',
  max_result_tokens: 'The window shortened the long tool result in %',
  edit: 'An edit removed the phrase from %',
  removal: 'A removal or rewind deleted %',
};

export const timeOf = (at: string): string =>
  new Date(at).toLocaleString('en', { dateStyle: 'medium', timeStyle: 'short', hourCycle: 'h23' });
const placeOf = (seq: number | null): string => (seq === null ? 'the summary' : `message ${seq}`);

function holderOf({ seq, is_recalled }: Extract<Verdict, { state: 'had' }>): string {
  if (!is_recalled) return placeOf(seq);
  return seq === null ? 'a recalled passage' : `a passage recalled from message ${seq}`;
}

function causeOf({ cause, seq, is_shortened, is_summarised }: Loss): string {
  if (is_summarised) return `A summary without the phrase took the place of ${placeOf(seq)}`;
  if (is_shortened)
    return `To fit the budget, the window shortened the tool result in ${placeOf(seq)}`;
  // A newer server may have more rules.
  return (CAUSES[cause] ?? `The rule ${cause} removed %`).replace('%', placeOf(seq));
}

/** One sentence: where the window had the phrase, or why it did not. */
export function reasonOf(verdict: Verdict): string {
  switch (verdict.state) {
    case 'had':
      return `The window had it in ${holderOf(verdict)}.`;
    case 'lost': {
      const when = `, at version ${numberOf(verdict.at_version)} of the conversation`;
      const part = verdict.is_partly_recalled ? ' Recall quoted only another part of it.' : '';
      return `${causeOf(verdict)}${verdict.cause === 'budget' ? '' : when}.${part}`;
    }
    case 'unsaid':
      return 'No message had the phrase at that time.';
    case 'unavailable':
      return 'This window cannot be read: messages were erased, or it is from before a fork.';
    case 'imported':
      return 'The answer was imported, so the window that its model saw is unknown.';
    case 'differed':
      return 'The model got a request that differed from the stored window.';
  }
}

/** False if the stored window before the answer was never sent. */
export function hasWindow({ state }: Verdict): boolean {
  return state !== 'imported' && state !== 'differed';
}

/** The answer in short, as a few sentences. */
export function summaryOf(trace: Trace): string[] {
  const { mentions, edits_from_seq: from } = trace;
  const states = trace.answers.map(({ verdict }) => verdict.state);
  const answers = trace.answers.filter(({ verdict }) => hasWindow(verdict));
  const imported = states.filter((state) => state === 'imported').length;
  const differed = states.filter((state) => state === 'differed').length;
  const limit = from > 1 ? [`Edited and removed texts were searched from #${from} on.`] : [];
  if (mentions.length === 0 && trace.now?.state !== 'had') {
    const which = trace.now === null ? 'No message up to here' : 'No message';
    return [`${which} has this phrase.`, 'Try a shorter one, or another spelling.', ...limit];
  }
  const lost = answers.filter(({ verdict }) => verdict.state === 'lost');
  const had = answers.filter(({ verdict }) => verdict.state === 'had');
  const count = counted(answers.length, 'answer');
  const total = trace.now === null || trace.next_to_seq !== null ? `the ${count} shown` : count;
  const last = lost.at(-1);
  const sentences = [];
  if (trace.answers.length === 0) sentences.push('No answer of the model follows the phrase.');
  if (last !== undefined)
    sentences.push(`The model did not have it for ${lost.length} of ${total}.`);
  else if (answers.length > 0) sentences.push(`The model had it for ${had.length} of ${total}.`);
  if (imported === 1) sentences.push('1 answer was imported, so its window is unknown.');
  if (imported > 1)
    sentences.push(`${imported} answers were imported, so their windows are unknown.`);
  if (differed > 0) {
    sentences.push(
      `For ${counted(differed, 'answer')}, the model got a request that differed from the stored window.`,
      'The store cannot tell whether such a request had the phrase.',
    );
  }
  // After such a call, the stored window says nothing about what the model knows.
  const now = states.at(-1) === 'differed' ? null : trace.now;
  const cause = last?.verdict ?? (now?.state === 'lost' ? now : null);
  if (now?.state === 'lost' && last === undefined) sentences.push('It has left the window since.');
  if (cause?.state === 'lost') {
    const { cut } = trace;
    sentences.push(...(cut === null ? [reasonOf(cause)] : [`${causeOf(cause)}.`, cutText(cut)]));
  }
  if (last !== undefined)
    sentences.push(`The last answer without it, #${last.seq}: “${last.text}”`);
  if (now?.state === 'had') {
    sentences.push(`The window has it now, in ${holderOf(now)}.`);
    // The model may only be asking for it.
    const again = last && mentions.findLast(({ seq }) => seq === now.seq);
    if (again) sentences.push(`There the ${again.role} says: “${again.text}”`);
  }
  if (now?.state === 'lost' && last !== undefined)
    sentences.push('The phrase is not in the window now.');
  if (cause?.state === 'lost' && cause.is_summarised) {
    sentences.push("To keep more, raise the policy's summary_tokens, or change its instructions.");
  } else if (trace.cut !== null && cause?.state === 'lost' && cause.cause === 'last_n') {
    const bound = trace.cut.token_budget === null ? "the policy's limit of messages" : 'the budget';
    const isPending = trace.summary.is_owed || trace.summary.to_seq >= (cause.seq ?? Infinity);
    sentences.push(`To keep more, raise ${bound}${isPending ? '' : ', or summarise'}.`);
  }
  return [...sentences, ...summarySentences(trace.summary), ...limit];
}

function cutText({ seq, at, before, after, token_budget }: NonNullable<Trace['cut']>): string {
  const when = `${seq === null ? '' : `with message ${seq}, `}on ${timeOf(at)}`;
  // A summary may add a message.
  const total = after.messages > before.messages ? '' : ` of ${numberOf(before.messages)}`;
  const kept = `kept ${numberOf(after.messages)}${total} messages`;
  const budget = token_budget === null ? '' : `; the budget was ${numberOf(token_budget)} tokens`;
  return `That cut came ${when}, and ${kept}${budget}.`;
}

/** Empty for a message that was never changed. */
export function historyOf({ since, ended }: Mention): string {
  const start = since === 0 ? [] : [`written by an edit at version ${numberOf(since)}`];
  const verb = ended?.cause === 'edit' ? 'edited' : 'removed';
  const end = ended === null ? [] : [`${verb} at version ${numberOf(ended.at_version)}`];
  return [...start, ...end].join(', ');
}
