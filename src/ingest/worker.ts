/** Worker thread of Ingest: makes commands from bodies. */
import { encodeCommand } from '../contexts/index.ts';
import { Encodings } from './tokenizer/estimate.ts';
import { buildCommand, packCommand, type ThreadAnswer, type ThreadRequest } from './ingest.ts';
import { outlineOf } from './outline.ts';
import { serveRequests } from '../base/threads.ts';

const encodings = new Encodings();

serveRequests(async ({ encoding: name, table, body, request, limits, isOutlined, isPacked }: ThreadRequest): Promise<{ value: ThreadAnswer; transfer: ArrayBuffer[] }> => {
  const encoding = table === null ? await encodings.load(name) : encodings.add(table);
  const made = buildCommand(Buffer.from(body.buffer), request, limits, (text) => encoding.count(text));
  const encoded = encodeCommand(made.command, request.format);
  // Copied to its exact length, because a command may be a view of a larger buffer.
  const command = new Uint8Array(isPacked ? packCommand(encoded) : encoded);
  const attachments = made.attachments.map((file) => ({ ...file, content: new Uint8Array(file.content) }));
  const outline = isOutlined ? outlineOf(Buffer.from(body.buffer)) : undefined;
  return { value: { outline, table: table === null ? encodings.table(name) : null, made: { ...made, command, attachments } }, transfer: [command.buffer, ...attachments.map(({ content }) => content.buffer)] };
});
