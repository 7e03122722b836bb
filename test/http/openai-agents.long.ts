/** The OpenAI Agents SDK for JavaScript with its conversations in the store: a `Session` over the REST API, and real runs. */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { Agent, Runner, tool, Usage, type AgentInputItem, type Model, type ModelRequest, type ModelResponse, type Session } from '@openai/agents';
import { z } from 'zod';
import { call, ClusterProcesses } from '../support/processes.ts';

/** Each item of the SDK is the one part of a message. */
interface Stored {
  readonly messages: readonly { readonly seq: number; readonly parts: readonly [AgentInputItem] }[];
}

class StoreSession implements Session {
  private readonly url: string;

  /** `url`: of a context that exists. */
  constructor(url: string) {
    this.url = url;
  }

  async getSessionId(): Promise<string> {
    return this.url;
  }

  async addItems(items: AgentInputItem[]): Promise<void> {
    const messages = items.map((item) => ({ role: 'role' in item ? item.role : item.type === 'function_call_result' ? 'tool' : 'assistant', parts: [{ type: 'message', ...item }] }));
    if (messages.length > 0) await this.request('POST', '/messages', { messages });
  }

  /** The window instead of the whole history: it fits the token budget and has every call with its result. */
  async getItems(limit?: number): Promise<AgentInputItem[]> {
    const { messages } = await this.request<Stored>('GET', '/context');
    const items = messages.map(({ parts }) => parts[0]);
    if (limit === undefined) return items;
    items.splice(0, items.length - limit);
    // The limit may have left out the call of a result.
    return items.filter((item) => item.type !== 'function_call_result' || items.some((other) => other.type === 'function_call' && other.callId === item.callId));
  }

  async popItem(): Promise<AgentInputItem | undefined> {
    const [newest] = (await this.request<Stored>('GET', '/tail?limit=1')).messages;
    if (newest !== undefined) await this.request('DELETE', `/messages/${newest.seq}`);
    return newest?.parts[0];
  }

  async clearSession(): Promise<void> {
    await this.request('POST', '/rewind', { to_seq: 0 });
  }

  private async request<T>(method: string, path: string, body?: unknown): Promise<T> {
    const answer = await fetch(this.url + path, body === undefined ? { method } : { method, headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) });
    if (!answer.ok) throw new Error(await answer.text());
    return (await answer.json()) as T;
  }
}

/** Calls the tool for each question, and repeats its result. */
class FakeModel implements Model {
  /** Input of each call, one word an item. */
  readonly inputs: string[] = [];

  async getResponse({ input }: ModelRequest): Promise<ModelResponse> {
    assert.ok(Array.isArray(input));
    this.inputs.push(kinds(input));
    const last = input.at(-1);
    const usage = new Usage();
    if (last?.type !== 'function_call_result') return { usage, output: [{ type: 'function_call', callId: `call-${this.inputs.length}`, name: 'weather', arguments: '{"city":"Rome"}' }] };
    return { usage, output: [{ type: 'message', role: 'assistant', status: 'completed', content: [{ type: 'output_text', text: JSON.stringify(last.output) }] }] };
  }

  getStreamedResponse(): never {
    throw new Error('not used');
  }
}

const kinds = (items: readonly AgentInputItem[]): string => items.map((item) => ('role' in item ? item.role : item.type === 'function_call' ? 'call' : 'result')).join(' ');

describe('a session of the OpenAI Agents SDK', () => {
  const weather = tool({ name: 'weather', description: 'Weather of a city', parameters: z.object({ city: z.string() }), execute: ({ city }) => `21 degrees in ${city}` });
  const runner = new Runner({ tracingDisabled: true });
  let cluster: ClusterProcesses;
  before(async () => {
    cluster = await ClusterProcesses.start(1);
  });
  after(() => cluster.stop());

  async function open(id: string, settings = {}): Promise<{ url: string; session: StoreSession; model: FakeModel; agent: Agent }> {
    const url = `${cluster.node(0).url}/v1/contexts/${id}`;
    await call(url, 'PUT', settings);
    const model = new FakeModel();
    return { url, session: new StoreSession(url), model, agent: new Agent({ name: 'Guide', model, tools: [weather] }) };
  }

  test('holds what the runs said, and takes it back', async () => {
    const { url, session, model, agent } = await open('chat');
    await runner.run(agent, 'How is Rome?', { session });
    const { history } = await runner.run(agent, 'And now?', { session });
    assert.deepEqual(model.inputs, ['user', 'user call result', 'user call result assistant user', 'user call result assistant user call result']);
    assert.deepEqual(await session.getItems(), history);
    assert.deepEqual([kinds(await session.getItems(3)), kinds(await session.getItems(2)), kinds(await session.getItems(0))], ['call result assistant', 'assistant', '']);
    const { messages } = (await call(`${url}/context?for=openai`)).json;
    assert.partialDeepStrictEqual(messages, [{ role: 'user', content: 'How is Rome?' }, { role: 'assistant' }, { role: 'tool', content: '21 degrees in Rome' }]);

    assert.deepEqual(await session.popItem(), history.at(-1));
    assert.deepEqual(await session.getItems(), history.slice(0, -1));
    await session.clearSession();
    assert.deepEqual([await session.getItems(), await session.popItem()], [[], undefined]);
    await runner.run(agent, 'Once more', { session });
    assert.equal(kinds(await session.getItems()), 'user call result assistant');
  });

  test('keeps calls and results together, wherever the window is cut', async () => {
    for (let budget = 400; budget < 600; budget += 25) {
      const { session, model, agent } = await open(`cut-at-${budget}`, { token_budget: budget });
      for (let run = 0; run < 8; run++) await runner.run(agent, 'How is Rome?', { session });
      for (const input of model.inputs) assert.match(input, /^(user|call result|assistant)( (user|call result|assistant))*$/);
      assert.ok((model.inputs.at(-1) ?? '').split(' ').length < 31, 'the first messages have left the window');
    }
  });
});
