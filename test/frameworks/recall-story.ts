/** One story for every framework: a scripted model recalls and reads an earlier conversation. */
import assert from 'node:assert/strict';
import { Dice } from '../support/oracle/index.ts';
import { Provider, type ModelRequest } from './anthropic.ts';

type Fields = Readonly<Record<string, unknown>>;
type Call = { readonly name: string; readonly input: object };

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

function nextStep(request: Fields): Call | string {
  if (!JSON.stringify(request).includes(QUESTION)) return 'Noted.';
  const prefix = /"name":"(\w*)recall"/.exec(JSON.stringify(request['tools']))?.[1];
  const [found, read] = resultsIn(request);
  if (found === undefined) return { name: `${prefix}recall`, input: QUERY };
  if (read !== undefined) return 'Found it.';
  const { context, from_seq } = found.passages[0] ?? {};
  return { name: `${prefix}read`, input: { context, from_seq } };
}

export function modelOf(requests: Fields[]): Turn['fetch'] {
  const anthropic = new Provider(new Dice(1));
  return async (url, init) => {
    const request = JSON.parse(String(init?.body)) as Fields & ModelRequest;
    // Claude Code also asks for titles, without tools.
    const hasTools = Boolean(request.tools?.length);
    if (hasTools) requests.push(request);
    const step = hasTools && requests.length <= 3 ? nextStep(request) : 'Nothing.';
    const id = `call_${requests.length}`;
    if (String(url).endsWith('/chat/completions')) return Response.json(completion(step, id));
    if (String(url).endsWith('/responses')) return Response.json(response(step, id));
    const isText = typeof step === 'string';
    const block = isText ? { type: 'text', text: step } : { type: 'tool_use', id, ...step };
    return anthropic.answer(request, [block]);
  };
}

function functionOf({ name, input }: Call) {
  return { name, arguments: JSON.stringify(input) };
}

function completion(step: Call | string, id: string): object {
  const fields =
    typeof step === 'string'
      ? { content: step }
      : { content: null, tool_calls: [{ id, type: 'function', function: functionOf(step) }] };
  return { id, choices: [{ index: 0, message: { role: 'assistant', ...fields } }] };
}

function response(step: Call | string, id: string): object {
  const content = [{ type: 'output_text', text: step, annotations: [] }];
  const item =
    typeof step === 'string'
      ? { type: 'message', id: `msg_${id}`, role: 'assistant', content }
      : { type: 'function_call', id: `fc_${id}`, call_id: id, ...functionOf(step) };
  return { id, status: 'completed', output: [{ ...item, status: 'completed' }] };
}
