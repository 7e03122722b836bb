/** The quantity by which a call for speech, images or a transcript is charged if it has no tokens. */
import { asObject, numberFrom, type JsonObject } from '../base/json.ts';
import type { ModelBody } from '../ingest/index.ts';
import type { Quantity } from '../prices/index.ts';

/** 16 kbit/s. Little speech is compressed further, so the estimate is rarely too short. */
const AUDIO_BYTES_PER_SECOND = 2000;
/** A request may have only a link to its audio. */
const AUDIO_SECONDS_MIN = 60;
const COUNT_MAX = 1e9;

/** Null for a call that is charged by tokens. Call it before the body is dropped. */
export function quantityOf(path: string, { fields, size }: ModelBody): Quantity | null {
  if (path.startsWith('/images/')) return { unit: 'images', count: countIn(fields['n']) ?? 1 };
  if (path === '/audio/speech') {
    const { input } = fields;
    if (typeof input === 'string') return { unit: 'characters', count: Math.max(1, input.length) };
    return { unit: 'characters', count: Math.max(1, size), isEstimate: true };
  }
  if (!path.startsWith('/audio/')) return null;
  const count = Math.max(AUDIO_SECONDS_MIN, Math.ceil(size / AUDIO_BYTES_PER_SECOND));
  return { unit: 'audio_seconds', count, isEstimate: true };
}

/** Replaces the estimated length of audio, if the transcript tells it. */
export function withDuration(quantity: Quantity, { usage, duration }: JsonObject): Quantity {
  const count = countIn(asObject(usage)['seconds'] ?? duration);
  const { unit } = quantity;
  return unit === 'audio_seconds' && count !== undefined ? { unit, count } : quantity;
}

function countIn(value: unknown): number | undefined {
  const count = Math.ceil(numberFrom(value));
  return count > 0 ? Math.min(count, COUNT_MAX) : undefined;
}
