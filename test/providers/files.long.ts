/** Files never make a request that its provider refuses. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { describe, it } from 'node:test';
import { COMMAND_FORMAT, FLOOR_FORMAT, PIECE_BYTES } from '../../src/contexts/index.ts';
import { PROVIDERS, type Provider } from '../../src/providers/index.ts';
import {
  ANTHROPIC_FILES,
  BEDROCK_FILES,
  GEMINI_FILES,
  OPENAI_FILES,
} from '../../src/providers/file-limits.ts';
import { policy, put } from '../support/contexts-fixture.ts';
import { requestIn, RULES } from './rules/index.ts';
import type { Fields, Request } from './rules/json.ts';
import { Claude } from './simulation/claude.ts';
import { Dice } from './simulation/dice.ts';
import { Store, type Message } from './simulation/store.ts';

const MB = 1_000_000;
const hex = (text: string): Buffer => Buffer.from(text, 'hex');
const text = (said: string): Fields => ({ type: 'text', text: said });
const user = (...parts: Fields[]): Message => ({ role: 'user', parts });
const FINE: Message = { role: 'assistant', parts: [text('Fine.')] };
const image = (data: string, type = 'image/png'): Fields => ({
  type: 'image',
  source: { type: 'base64', media_type: type, data },
});

/** Start of a PNG whose width tells it from others. */
function png(width: number, height = 1): Buffer {
  const start = hex('89504e470d0a1a0a0000000d494844520000000000000000');
  start.writeUInt32BE(width, 16);
  start.writeUInt32BE(height, 20);
  return start;
}
const small = (width: number, height = 1): string => png(width, height).toString('base64');

class Chat extends Store {
  readonly #contents = new Map<string, string>();

  constructor(format = COMMAND_FORMAT) {
    super();
    this.rows.format = format;
    this.run(put({ tokenBudget: MB, policy: policy({ strategy: 'manual' }) }));
  }

  /** Stores an attachment, and returns the text that stands for it. */
  attach(start: Buffer, bytes: number): string {
    const all = Buffer.concat([start], bytes);
    const sha = hash('sha256', all);
    for (let piece = 0; piece * PIECE_BYTES < bytes; piece++) {
      const content = all.subarray(piece * PIECE_BYTES, (piece + 1) * PIECE_BYTES);
      this.run({ type: 'attach', context: 'c', sha, bytes, piece, content });
    }
    this.#contents.set(sha, all.toString('base64', 12));
    return `${all.toString('base64', 0, 12)}\u0001${sha}`;
  }

  /** The request with its attachments. The cache must have what the rows render to. */
  sent(provider: Provider): Request {
    const body = this.text({ provider });
    assert.equal(body, this.text({ provider, atVersion: this.version }));
    return requestIn(
      JSON.parse(body.replaceAll(/\\u0001(\w{64})/g, (_, sha) => this.#contents.get(sha) ?? '')),
    );
  }

  /** Widths of the PNGs in a valid request. */
  shown(provider: Provider): number[] {
    const request = this.sent(provider);
    RULES[provider](request);
    const starts = JSON.stringify(request).match(/iVBORw0KGgo[\w+/]{21}/g) ?? [];
    return starts.map((start) => Buffer.from(start, 'base64').readUInt32BE(16));
  }
}

const range = (from: number, to: number): number[] =>
  Array.from({ length: to - from + 1 }, (_, i) => from + i);

/** A step whose result is a PNG, in each layout. */
const STEPS: Record<string, (id: string, data: string, type: string) => Message[]> = {
  'a message': (_, data, type) => [FINE, user(image(data, type))],
  'a result of Anthropic': (id, data, type) => [
    { role: 'assistant', parts: [{ type: 'tool_use', id, name: 'look', input: {} }] },
    user({ type: 'tool_result', tool_use_id: id, content: [text('Seen'), image(data, type)] }),
  ],
  'a result of the AI SDK': (toolCallId, data, mediaType) => {
    const call = { toolCallId, toolName: 'look' };
    const output = { type: 'content', value: [{ type: 'file-data', data, mediaType }] };
    return [
      { role: 'assistant', parts: [{ type: 'tool-call', ...call, input: {} }] },
      { role: 'tool', parts: [{ type: 'tool-result', ...call, output }] },
    ];
  },
  'a result of Gemini': (id, data, mimeType) => {
    const parts = [{ inlineData: { mimeType, data } }];
    return [
      { role: 'model', parts: [{ functionCall: { id, name: 'look' } }] },
      user({ functionResponse: { id, name: 'look', response: {}, parts } }),
    ];
  },
  'a result of Bedrock': (toolUseId, bytes, type) => {
    const format = type === 'image/png' ? 'png' : 'jpeg';
    return [
      { role: 'assistant', parts: [{ toolUse: { toolUseId, name: 'look', input: {} } }] },
      user({ toolResult: { toolUseId, content: [{ image: { format, source: { bytes } } }] } }),
    ];
  },
  'a screenshot of OpenAI': (id, data, type) => {
    const action = { type: 'screenshot' };
    const call = { type: 'computer_call', id: `cu_${id}`, call_id: id, action };
    const output = { type: 'computer_screenshot', image_url: `data:${type};base64,${data}` };
    return [
      { role: 'assistant', parts: [{ ...call, status: 'completed', pending_safety_checks: [] }] },
      { role: 'tool', parts: [{ type: 'computer_call_output', call_id: id, output }] },
    ];
  },
};

describe('files above the limits of a request', () => {
  for (const [name, step] of Object.entries(STEPS)) {
    it(`become notes, the oldest first and half at once: ${name}`, () => {
      const chat = new Chat();
      chat.append(user(text('Look.')));
      for (const n of range(1, 9)) {
        chat.append(...step(`c${n}`, chat.attach(png(n), 4 * MB), 'image/png'));
        for (const provider of PROVIDERS) chat.text({ provider });
      }
      assert.deepEqual(chat.shown('anthropic'), range(5, 9));
      assert.deepEqual(chat.shown('ai-sdk'), range(5, 9));
      assert.deepEqual(chat.shown('openai'), range(6, 9));
      assert.deepEqual(chat.shown('openai-responses'), range(6, 9));
      assert.equal(chat.text({ provider: 'anthropic' }).match(/image not shown/g)?.length, 4);
    });
  }

  it('stay as far as they fit if the model has not seen them', () => {
    const chat = new Chat();
    chat.append(user(...range(1, 101).map((n) => image(small(n)))));
    assert.deepEqual(chat.shown('anthropic'), range(2, 101));
    assert.deepEqual(chat.shown('openai'), range(1, 101));
    chat.append(FINE, user(image(small(102))));
    assert.deepEqual(chat.shown('ai-sdk'), range(53, 102));
  });

  it('are all but 20 images once one has a side above 2,000 pixels', () => {
    const shown = (height: number): number[] => {
      const chat = new Chat();
      chat.append(user(...range(1, 21).map((n) => image(small(n, n === 21 ? height : 1)))));
      return chat.shown('anthropic');
    };
    assert.deepEqual([shown(2000), shown(2001)], [range(1, 21), range(2, 21)]);
  });

  it('are those beyond the documented sizes, not at them', () => {
    const sizes = [ANTHROPIC_FILES, OPENAI_FILES].map((each) => [each.bytes, each.imageBytes]);
    assert.deepEqual(sizes.flat(), [28 * MB, 10 * 2 ** 20, 45 * MB, (80 * 2 ** 20) / 3]);
    const { bytes, imageBytes, documents } = BEDROCK_FILES;
    const others = [bytes, imageBytes, documents, GEMINI_FILES.bytes];
    assert.deepEqual(others, [18 * MB, 5 * MB, { count: 5, bytes: 6 * MB }, 90 * MB]);
    const chat = new Chat();
    chat.append(user(image(chat.attach(png(8000), 7.5 * 2 ** 20))));
    assert.doesNotMatch(chat.text({ provider: 'anthropic' }), /not shown/);
    for (const size of [4.5 * MB, 4.5 * MB + 1]) {
      const data = chat.attach(Buffer.from('%PDF-1.7'), size);
      chat.append(user({ type: 'file', mediaType: 'application/pdf', data }));
    }
    assert.equal(chat.text({ provider: 'bedrock' }).match(/file not shown/g)?.length, 1);
  });

  it('are images beyond the count or the side that each format takes', () => {
    const counts = { openai: 1500, 'openai-responses': 1500, gemini: 3000, bedrock: 20 };
    for (const [provider, count] of Object.entries(counts) as [Provider, number][]) {
      const chat = new Chat();
      chat.append(user(...range(0, count).map((n) => image(small(8000 - n))), image(small(8001))));
      const widths = chat.shown(provider);
      assert.deepEqual([widths.length, widths.includes(8001)], [count, provider !== 'bedrock']);
    }
  });

  it('leave alone if one is too large, and count only where they are sent', () => {
    const chat = new Chat();
    const video = { type: 'file', mediaType: 'video/mp4', data: chat.attach(hex('01'), 20 * MB) };
    chat.append(user(image(chat.attach(png(1), 2 * MB))), FINE);
    chat.append(user(image(chat.attach(png(2), 8 * MB)), image(small(3, 8001)), video));
    assert.deepEqual(chat.shown('anthropic'), [1]);
    assert.deepEqual(chat.shown('openai'), [1, 2, 3]);
  });

  it('are judged by the dimensions of every image type', () => {
    const tall = (high: string, low: string): string[] => [
      `ffd8ffe100040000ffc0001108${high}${low}0001`,
      `4749463839610100${low}${high}00000000`,
      `5249464600000000574542505650382000000000${'0000009d012a'}0100${low}${high}`,
      `5249464600000000574542505650385800000000${'00000000'}000000${low}${high}00`,
      `5249464600000000574542505650384c000000002f${low}${high}0000`,
    ];
    for (const [starts, notes] of [
      [tall('1f', '3f'), undefined],
      [tall('1f', '41'), 5],
    ] as const) {
      const chat = new Chat();
      chat.append(user(...starts.map((start) => image(chat.attach(hex(start), 100)))));
      assert.equal(chat.text({ provider: 'anthropic' }).match(/not shown/g)?.length, notes);
    }
  });

  it('include generated images', () => {
    const chat = new Chat();
    for (const n of range(1, 9)) {
      const result = chat.attach(png(n), 4 * MB);
      const item = { type: 'image_generation_call', id: `ig_${n}`, status: 'completed', result };
      chat.append(user(text('Draw.')), { role: 'assistant', parts: [item] });
    }
    assert.deepEqual(chat.shown('openai-responses'), range(6, 9));
  });

  it('leave no invalid thinking, and change the prefix once in ten turns', () => {
    const chat = new Chat();
    const claude = new Claude(new Dice(1));
    const changes: number[] = [];
    let first = 1;
    for (const n of range(1, 45)) {
      chat.append(user(image(small(n, 3000))));
      const [oldest = 0] = chat.shown('anthropic');
      if (oldest !== first) changes.push(n);
      first = oldest;
      const request = chat.sent('anthropic');
      assert.deepEqual(claude.accept(request).missing, []);
      chat.append({ role: 'assistant', parts: claude.answer(request) });
    }
    assert.deepEqual(changes, [21, 32, 43]);
    assert.ok(claude.accept(chat.sent('anthropic')).kept.length > 0);
  });

  it('outdate the thinking of their own append', () => {
    const chat = new Chat();
    const thinking = { type: 'thinking', thinking: '', signature: 'sig-1' };
    chat.append(user(image(small(8001))), { role: 'assistant', parts: [thinking, text('Wide.')] });
    assert.doesNotMatch(chat.text({ provider: 'anthropic' }), /sig-1/);
  });

  it('stay in the versions of an earlier release, and leave with the next message', () => {
    const chat = new Chat(FLOOR_FORMAT - 1);
    for (const n of range(1, 21)) chat.append(user(image(small(n, 3000))), FINE);
    const { version } = chat;
    const before = chat.text({ provider: 'anthropic' });
    assert.doesNotMatch(before, /not shown/);
    chat.rows.format = COMMAND_FORMAT;
    chat.append(user(text('Hello?')));
    assert.deepEqual(chat.shown('anthropic'), range(12, 21));
    assert.equal(chat.text({ provider: 'anthropic', atVersion: version }), before);
  });
});

describe('a media type', () => {
  for (const [name, step] of Object.entries(STEPS)) {
    it(`is taken from the content: ${name}`, () => {
      for (const type of ['image/jpeg', 'application/octet-stream', 'application/pdf', '']) {
        const chat = new Chat();
        chat.append(user(text('Look.')), ...step('a', small(1), type));
        chat.append(...step('b', chat.attach(png(2), 100), type));
        for (const provider of PROVIDERS) assert.deepEqual(chat.shown(provider), [1, 2], type);
      }
    });
  }

  it('is corrected in blocks that return as they came', () => {
    const chat = new Chat();
    const source = { type: 'content', content: [image(small(2), 'image/gif')] };
    const url = `data:image/gif;base64,${small(3)}`;
    chat.append(
      user(
        { type: 'image', source: { type: 'base64', data: small(1) }, transformations: {} },
        { type: 'document', source, context: 'Scan' },
      ),
      { role: 'assistant', parts: [{ type: 'reasoning-file', mediaType: 'image/gif', url }] },
    );
    assert.deepEqual(chat.shown('anthropic'), [1, 2]);
    assert.match(chat.text({ provider: 'anthropic' }), /"transformations".*"context"/);
    assert.match(chat.text({ provider: 'ai-sdk' }), /data:image\/png[^}]*"mediaType":"image\/png"/);
  });

  it('decides the kind of block', () => {
    const types = (start: string, part: (data: string) => Fields, provider: Provider): string => {
      const chat = new Chat();
      chat.append(user(part(Buffer.from(start).toString('base64'))));
      return JSON.stringify(chat.sent(provider).messages);
    };
    const file = (data: string): Fields => ({ type: 'file', data });
    assert.match(types('%PDF-1.7', image, 'anthropic'), /"document".*"application\/pdf"/);
    assert.match(types('\0\0\0\x18ftypheic', image, 'anthropic'), /image not shown: image\/heic/);
    assert.match(types('RIFF\0\0\0\0WAVE', file, 'openai'), /"input_audio".*"wav"/);
  });

  it('stays as an earlier release stored it', () => {
    const chat = new Chat(FLOOR_FORMAT - 1);
    chat.append(user(image(small(1), 'image/jpeg')));
    chat.rows.format = COMMAND_FORMAT;
    chat.append(FINE);
    assert.match(chat.text({ provider: 'openai' }), /data:image\/jpeg/);
  });
});
