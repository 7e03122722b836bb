/**
 * Mock of a reasoning model behind the Responses API. It answers 400 if a request breaks a rule,
 * or returns an item other than it was written. Run as a program, it prints its base URL.
 */
import assert from 'node:assert/strict';
import { assertOpenAIResponses } from '../providers/rules/index.ts';
import type { Fields } from '../providers/rules/json.ts';
import { encodeResponse, json, serveModel } from '../support/model/index.ts';

const tokens = { input_tokens: 1, output_tokens: 1 };

/** Calls the tools that a question names, as in "Call pay weather". GET lists all inputs. */
export class ReasoningModel {
  readonly inputs: Fields[][] = [];
  /** Replaces the next output. */
  next: Fields[] | null = null;
  readonly #written = new Map<unknown, { item: Fields; first: Fields | undefined }>();

  listen() {
    return serveModel((seen) => {
      if (seen.method === 'GET') return json(seen, this.inputs);
      try {
        json(seen, this.#answer(seen.body['input'] as Fields[], seen.path));
      } catch (error) {
        json(seen, { error: { message: String(error) } }, 400);
      }
    });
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
    return encodeResponse(output, { id: String(n), tokens }).body;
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

if (import.meta.main) console.log((await new ReasoningModel().listen()).url);
