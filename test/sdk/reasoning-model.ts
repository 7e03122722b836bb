/**
 * Mock of a reasoning model behind the Responses API. It answers 400 if a request breaks a rule,
 * or returns an item other than it was written. Run as a program, it prints its base URL.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import { assertOpenAIResponses } from '../providers/rules/index.ts';
import type { Fields } from '../providers/rules/json.ts';

const USAGE = {
  input_tokens: 1,
  output_tokens: 1,
  total_tokens: 2,
  input_tokens_details: { cached_tokens: 0 },
  output_tokens_details: { reasoning_tokens: 0 },
};

/** Calls the tools that a question names, as in "Call pay weather". GET lists all inputs. */
export class ReasoningModel {
  readonly inputs: Fields[][] = [];
  /** Replaces the next output. */
  next: Fields[] | null = null;
  readonly #written = new Map<unknown, { item: Fields; first: Fields | undefined }>();

  async listen(): Promise<{ server: Server; baseURL: string }> {
    const server = createServer(async (request, response) => {
      response.setHeader('content-type', 'application/json');
      if (request.method === 'GET') return void response.end(JSON.stringify(this.inputs));
      try {
        const { input } = (await json(request)) as { input: Fields[] };
        response.end(JSON.stringify(this.#answer(input, request.url ?? '')));
      } catch (error) {
        response.writeHead(400).end(JSON.stringify({ error: { message: String(error) } }));
      }
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    return { server, baseURL: `http://127.0.0.1:${(server.address() as AddressInfo).port}/v1` };
  }

  #answer(input: Fields[], path: string): object {
    assertOpenAIResponses({ system: undefined, messages: input });
    for (const item of input) {
      const written = this.#written.get(item['id']);
      if (written === undefined || item['id'] === undefined) continue;
      assert.deepEqual(item, written.item);
      assert.ok(
        input.some(({ id }) => id === written.first?.['id']),
        'an id needs its reasoning',
      );
    }
    const n = this.inputs.push(input);
    const compaction = { type: 'compaction', id: `cmp_${n}`, encrypted_content: 'short' };
    const output = this.next ?? (path.endsWith('/compact') ? [compaction] : outputOf(input, n));
    this.next = null;
    for (const item of output) this.#written.set(item['id'], { item, first: output[0] });
    return { id: `resp_${n}`, object: 'response', status: 'completed', output, usage: USAGE };
  }
}

export function outputOf(input: readonly Fields[], n: number): Fields[] {
  const summary = [{ type: 'summary_text', text: `Thought ${n}` }];
  const reasoning = { type: 'reasoning', id: `rs_${n}`, summary, encrypted_content: `secret${n}` };
  const status = 'completed';
  const names = /Call ([a-z ]+)/.exec(JSON.stringify(input.slice(-1)))?.[1]?.split(' ');
  const calls = names?.map((name) => ({
    type: 'function_call',
    id: `fc_${n}${name}`,
    call_id: `${name}${n}`,
    name,
    arguments: '{}',
    status,
  }));
  const annotations = [
    { type: 'url_citation', url: 'https://example.com', title: 'A', start_index: 0, end_index: 1 },
  ];
  const content = [{ type: 'output_text', text: `Answer ${n}`, annotations }];
  const head = { type: 'message', id: `msg_${n}`, role: 'assistant', phase: 'final_answer' };
  return [reasoning, ...(calls ?? [{ ...head, status, content }])];
}

if (import.meta.main) console.log((await new ReasoningModel().listen()).baseURL);
