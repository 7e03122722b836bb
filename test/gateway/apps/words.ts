/** Histories in short. A word's first letter is its role; `c` is a call, `a` an asynchronous one, `r` its result, `O` and `L` long user messages, `I` an image, `t` reasoning and `&` a reference. */
import { responses } from '../../../src/gateway/protocols/responses.ts';
import { madeRequest } from '../turns/made-request.ts';

function itemOf(word: string): object {
  const call_id = word.slice(1);
  if (word[0] === 'c') return { type: 'function_call', call_id, name: 'f', arguments: '{}' };
  if (word[0] === 'a') return { ...itemOf(`c${call_id}`), async: true };
  if (word[0] === 'r') return { type: 'function_call_output', call_id, output: word };
  if (word[0] === 't') return { type: 'reasoning', id: word, summary: [], encrypted_content: word };
  if (/^[OL]/.test(word)) return { role: 'user', content: `${word} `.repeat(999) };
  if (word[0] === 'I')
    return {
      role: 'user',
      content: [{ type: 'input_image', image_url: `https://a.test/${word}` }],
    };
  if (word[0] === '&') return { type: 'item_reference', id: word };
  return { role: { S: 'system', Q: 'user', A: 'assistant' }[word[0] ?? ''], content: word };
}

export const messagesOf = (words: string) =>
  responses.messagesOf(madeRequest({ input: words.split(' ').map(itemOf) })).slice();
