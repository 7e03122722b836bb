/** Rules for the files of a request, whatever block holds them. */
import { check, isFields, isList, type Request, type Value } from './json.ts';

interface Limits {
  readonly requestBytes: number;
  readonly images: number;
  /** Of the base64. */
  readonly imageBytes: number;
  /** Longest side of an image, by the number of images. */
  readonly pixels: (images: number) => number;
}

// Page build-with-claude/vision. The count is that of models with 200,000 tokens.
export const ANTHROPIC_LIMITS: Limits = {
  requestBytes: 32_000_000,
  images: 100,
  imageBytes: 10 * 1024 * 1024,
  pixels: (images) => (images > 20 ? 2000 : 8000),
};

// Page images-vision has the count. Reported: "exceeds the allowed limit of 50MB", and of Azure
// "cannot exceed 20971520 bytes".
export const OPENAI_LIMITS: Limits = {
  requestBytes: 50_000_000,
  images: 1500,
  imageBytes: Math.ceil(20_971_520 / 3) * 4,
  pixels: () => Number.POSITIVE_INFINITY,
};

const SIGNATURES = { iVBORw0KGg: 'image/png', '/9j/': 'image/jpeg', JVBERi0: 'application/pdf' };

interface SentFile {
  readonly type: string;
  readonly base64: string;
}

/** Inputs of calls and JSON results are data. */
function filesIn(value: Value): SentFile[] {
  if (isList(value)) return value.flatMap(filesIn);
  if (!isFields(value) || value['type'] === 'json') return [];
  const { input: _, ...members } = value;
  const source = value['data'] ?? value['url'] ?? value['image_url'] ?? value['file_data'];
  if (typeof source !== 'string') return Object.values(members).flatMap(filesIn);
  const [head = '', named] = /^data:([^;,]*);base64,/.exec(source) ?? [];
  const type = named ?? value['media_type'] ?? value['mediaType'];
  return typeof type === 'string' ? [{ type, base64: source.slice(head.length) }] : [];
}

export function assertFiles(request: Request, limits: Limits): void {
  const files = filesIn(request.messages);
  if (files.length === 0) return;
  const bytes = Buffer.byteLength(JSON.stringify(request));
  check(bytes <= limits.requestBytes, 'a request is within the size limit', bytes);
  for (const { type, base64 } of files) {
    const found = Object.entries(SIGNATURES).find(([start]) => base64.startsWith(start));
    // Reported by users of Anthropic. Precaution: other providers.
    check((found?.[1] ?? type) === type, 'a media type is that of its content', type);
  }
  const images = files.filter(({ type }) => type.startsWith('image/'));
  check(images.length <= limits.images, 'images are within their number', images.length);
  for (const { base64 } of images) {
    check(base64.length <= limits.imageBytes, 'an image is within its size', base64.length);
    const start = Buffer.from(base64.slice(0, 32), 'base64');
    if (start.length < 24 || start.toString('latin1', 12, 16) !== 'IHDR') continue;
    const side = Math.max(start.readUInt32BE(16), start.readUInt32BE(20));
    check(side <= limits.pixels(images.length), 'an image is within its dimensions', side);
  }
}
