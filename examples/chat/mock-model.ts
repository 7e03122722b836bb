/** A model that needs no key: it tells what it was sent, word by word. */
import { MockLanguageModelV4, simulateReadableStream } from 'ai/test';

export const mockModel = new MockLanguageModelV4({
  doStream: async ({ prompt }) => {
    const last = prompt.at(-1);
    const question = typeof last?.content === 'string' ? last.content : (last?.content ?? []).map((part) => (part.type === 'text' ? part.text : `[${part.type}]`)).join(' ');
    // Only the request for a summary has instructions. The mock repeats the quotes of its answers.
    const words = prompt[0]?.role === 'system'
      ? [`The user said ${question.match(/“.*?”/g)?.filter((quote, i, all) => all.indexOf(quote) === i).map((quote) => quote.replace(/^(.{30}).+”/u, '$1”')).join(', ')}.`]
      : `You said: “${[...question].slice(0, 200).join('')}”. I was sent ${prompt.length} messages. This is a mock: it writes slowly, so that you can reload the page, stop me, or open another tab while I write. Set OPENAI_BASE_URL to talk to a real one.`.split(/(?<= )/);
    const usage = { inputTokens: { total: undefined, noCache: undefined, cacheRead: undefined, cacheWrite: undefined }, outputTokens: { total: undefined, text: undefined, reasoning: undefined } };
    return {
      stream: simulateReadableStream({
        chunks: [
          { type: 'stream-start', warnings: [] },
          { type: 'text-start', id: '1' },
          ...words.map((delta) => ({ type: 'text-delta' as const, id: '1', delta })),
          { type: 'text-end', id: '1' },
          { type: 'finish', finishReason: { unified: 'stop', raw: undefined }, usage },
        ],
        chunkDelayInMs: Number(process.env['MOCK_WORD_MS'] ?? 100),
      }),
    };
  },
});
