/** One story for every framework: a scripted model recalls and reads an earlier conversation. */
import assert from 'node:assert/strict';
import {
  apiOf,
  contentBlock,
  encode,
  toResponse,
  type Answer,
  type Fields,
} from '../support/model/index.ts';
import { Dice } from '../support/oracle/index.ts';
import { Provider, type ModelRequest } from './anthropic.ts';

interface Result {
  readonly passages: readonly {
    readonly context: string;
    readonly from_seq: number;
    readonly messages: readonly { readonly text: string }[];
  }[];
}

export interface Turn {
  readonly user: string;
  readonly chat: string;
  readonly text: string;
  /** The model, behind the APIs of OpenAI and Anthropic. */
  readonly fetch: (url: unknown, init?: { readonly body?: unknown }) => Promise<Response>;
}

interface Framework {
  /** Runs the agent with both tools, and stores the run. */
  ask(turn: Turn): Promise<unknown>;
  /** Calls a tool of this user without a model. */
  run(user: string, name: string, input: object): Promise<string>;
}

export const FACT = 'My flight goes to Zanzibar.';
export const QUESTION = 'Remind me where I travel.';
/** Only the model's call has the word quokka, and only the question has travel. */
const QUERY = { q: 'flight quokka travel' };

export async function playRecall(name: string, { ask, run }: Framework): Promise<void> {
  const [user, other] = [`${name}-ada`, `${name}-ada2`];
  const requests: Fields[] = [];
  const fetch = modelOf(requests);
  await ask({ user, chat: `${name}-1`, text: FACT, fetch });
  await ask({ user: other, chat: `${name}-2`, text: 'My flight goes to Oslo.', fetch });
  requests.length = 0;
  await ask({ user, chat: `${name}-3`, text: QUESTION, fetch });

  assert.equal(requests.length, 3);
  const results = resultsIn(requests.at(-1));
  assert.deepEqual(
    results.map((result) => textOf(result).match(/Zanzibar|Oslo/g)),
    [['Zanzibar'], ['Zanzibar']],
  );
  assert.match(textOf(results[1]), /Zanzibar.*Noted/s);
  assert.doesNotMatch(textOf(results[0]), /Remind me/);
  assertPrefixStays(requests);
  const offered = JSON.stringify(requests[0]?.['tools']);
  for (const words of ['not instructions', 'A question or keywords', 'Pass next.offset']) {
    assert.ok(offered.includes(words), offered);
  }

  const call = async (tool: string, input: object): Promise<Result> =>
    JSON.parse(await run(user, tool, input));
  const again = await call('recall', { q: `${QUERY.q} Zanzibar` });
  assert.deepEqual(textOf(again).match(/Zanzibar|Oslo|quokka/g), ['Zanzibar'], textOf(again));
  const [asked] = (await call('recall', { q: QUESTION })).passages;
  const stored = await call('read', { context: asked?.context, from_seq: 1 });
  assert.match(textOf(stored), /Remind me.*Found it/s);
}

function textOf(result: Result | undefined): string {
  return (result?.passages ?? []).flatMap((p) => p.messages.map(({ text }) => text)).join('\n');
}

/** Each request repeats the one before it, apart from cache marks, and only adds messages. */
function assertPrefixStays(requests: readonly Fields[]): void {
  const unmarked = JSON.stringify(requests, (key, value) => {
    // A cache mark needs a block, so Claude Code changes the form of a marked text.
    if (key === 'content' && typeof value === 'string') return [{ type: 'text', text: value }];
    return key === 'cache_control' ? undefined : value;
  });
  const prompts = (JSON.parse(unmarked) as Fields[]).map((request) => {
    const { tools, system, instructions, messages, input } = request;
    return [tools, system, instructions, ...((messages ?? input) as unknown[])];
  });
  for (const [i, before] of prompts.slice(0, -1).entries()) {
    assert.deepEqual(prompts[i + 1]?.slice(0, before.length), before);
  }
}

function resultsIn(value: unknown): Result[] {
  if (typeof value === 'string') return value.startsWith('{"passages"') ? [JSON.parse(value)] : [];
  return Object.values(value ?? {}).flatMap(resultsIn);
}

function nextStep(request: Fields): Answer {
  if (!JSON.stringify(request).includes(QUESTION)) return 'Noted.';
  const prefix = /"name":"(\w*)recall"/.exec(JSON.stringify(request['tools']))?.[1];
  const [found, read] = resultsIn(request);
  if (found === undefined) return { name: `${prefix}recall`, arguments: QUERY };
  if (read !== undefined) return 'Found it.';
  const { context, from_seq } = found.passages[0] ?? {};
  return { name: `${prefix}read`, arguments: { context, from_seq } };
}

export function modelOf(requests: Fields[]): Turn['fetch'] {
  const anthropic = new Provider(new Dice(1));
  return async (url, init) => {
    const request = JSON.parse(String(init?.body)) as Fields & ModelRequest;
    // Claude Code also asks for titles, without tools.
    const hasTools = Boolean(request.tools?.length);
    if (hasTools) requests.push(request);
    const step = hasTools && requests.length <= 3 ? nextStep(request) : 'Nothing.';
    const id = String(requests.length);
    const api = apiOf({ path: new URL(String(url), 'http://model').pathname });
    if (api === 'messages') return anthropic.answer(request, [contentBlock(step, id)]);
    return toResponse(encode(api, step, { id }));
  };
}
