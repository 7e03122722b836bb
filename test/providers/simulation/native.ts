/** Applications that call Gemini or Bedrock Converse, and store their messages as returned. */
import { assertBedrock, assertGemini } from '../rules/index.ts';
import { check, fields, objects, type Fields, type Request, type Value } from '../rules/json.ts';
import { Claude } from './claude.ts';
import type { Dice } from './dice.ts';
import type { Route, Step } from './routes.ts';

/** The stand-in demands each of its parts back as it wrote it, signature included. */
export function toGemini(dice: Dice): Route {
  const written = new Map<string, string>();
  const nameOf = (part: Fields): string => /Gemini_\d+/.exec(JSON.stringify(part))?.[0] ?? '';
  const call = (request: Request): Step => {
    assertGemini(request);
    const answers = request.messages.filter(({ role }) => role === 'model');
    for (const part of answers.flatMap(({ parts }) => objects(parts, 'parts'))) {
      // A call whose first sibling has left gets the stand-in for a signature.
      const sent = JSON.stringify(part).replace(/,"thoughtSignature":"skip_\w+"/, '');
      check((written.get(nameOf(part)) ?? sent) === sent, 'a part returns as it came', part);
    }
    const calls = Array.from({ length: dice.pick([0, 0, 1, 1, 2]) }, () => ({
      ...(dice.chance(0.5) ? { id: dice.name('call') } : {}),
      name: 'find',
      args: { q: dice.name('Gemini') },
    }));
    const thoughtSignature = dice.name('seal');
    const parts: Fields[] = [
      ...(dice.chance(0.5) ? [{ text: dice.name('Gemini'), thought: true }] : []),
      ...(calls.length === 0 ? [{ text: dice.name('Gemini'), thoughtSignature }] : []),
      ...calls.map((functionCall, i) => ({
        functionCall,
        ...(i === 0 ? { thoughtSignature } : {}),
      })),
    ];
    for (const part of parts) written.set(nameOf(part), JSON.stringify(part));
    const results = calls.map(({ args: _, ...head }) => ({
      functionResponse: { ...head, response: { found: dice.name('Result') } },
    }));
    return {
      verdict: { kept: [], missing: [] },
      answer: [{ role: 'model', parts }],
      results: results.map((result) => ({ role: 'user', parts: [result] })),
      sent: [
        { role: 'model', parts },
        { role: 'user', parts: results },
      ],
      isPaused: false,
    };
  };
  return { name: 'gemini', format: 'gemini', call };
}

/** Claude behind Converse, with its prefix check. */
export function toBedrock(dice: Dice): Route {
  const claude = new Claude(dice, { hasServerTools: false });
  const call = (request: Request): Step => {
    assertBedrock(request);
    const wire = {
      system: request.system === undefined ? undefined : toClaude(request.system),
      messages: request.messages.map(({ role = '', content }) => ({
        role,
        content: toClaude(content),
      })),
    };
    const verdict = claude.accept(wire);
    const answer = claude.answer(wire);
    const content = answer.map(fromClaude);
    const results = answer
      .filter(({ type }) => type === 'tool_use')
      .map(({ id: toolUseId = '' }) => {
        const text = dice.name('Result');
        return {
          toolResult: { toolUseId, content: [dice.pick<Fields>([{ text }, { json: { text } }])] },
        };
      });
    return {
      verdict,
      answer: [{ role: 'assistant', parts: content }],
      results: results.map((result) => ({ role: 'user', parts: [result] })),
      sent: [
        { role: 'assistant', content },
        { role: 'user', content: results },
      ],
      isPaused: false,
    };
  };
  return { name: 'bedrock', format: 'bedrock', call };
}

function toClaude(blocks: Value): Fields[] {
  return objects(blocks, 'content').flatMap((block): Fields[] => {
    const { text, json, toolUse, toolResult, reasoningContent } = block;
    if (text !== undefined || json !== undefined)
      return [{ type: 'text', text: text ?? JSON.stringify(json) }];
    if (toolUse !== undefined) {
      const { toolUseId: id = '', ...rest } = fields(toolUse, 'toolUse');
      return [{ type: 'tool_use', id, ...rest }];
    }
    if (toolResult !== undefined) {
      const { toolUseId: id = '', content } = fields(toolResult, 'toolResult');
      return [{ type: 'tool_result', tool_use_id: id, content: toClaude(content) }];
    }
    if (reasoningContent === undefined) return [];
    const { redactedContent: data, reasoningText } = fields(reasoningContent, 'reasoningContent');
    if (data !== undefined) return [{ type: 'redacted_thinking', data }];
    const { text: thinking = '', signature = '' } = fields(reasoningText, 'reasoningText');
    return [{ type: 'thinking', thinking, signature }];
  });
}

function fromClaude(block: Fields): Fields {
  const {
    type,
    text = '',
    thinking = '',
    signature = '',
    data = '',
    id = '',
    name = '',
    input = {},
  } = block;
  if (type === 'thinking')
    return { reasoningContent: { reasoningText: { text: thinking, signature } } };
  if (type === 'redacted_thinking') return { reasoningContent: { redactedContent: data } };
  return type === 'text' ? { text } : { toolUse: { toolUseId: id, name, input } };
}
