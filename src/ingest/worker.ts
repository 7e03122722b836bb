/** Worker thread of Ingest: makes commands from bodies. */
import { Encodings } from './tokenizer/estimate.ts';
import { makeCommand, type ThreadAnswer, type ThreadRequest } from './ingest.ts';
import { outlineOf } from './outline.ts';
import { serveRequests } from '../base/threads.ts';

const encodings = new Encodings();

serveRequests(async ({ encoding: name, table, body, request, limits, isOutlined }: ThreadRequest): Promise<{ value: ThreadAnswer; transfer: ArrayBuffer[] }> => {
  const encoding = table === null ? await encodings.load(name) : encodings.add(table);
  const made = makeCommand(Buffer.from(body.buffer), request, limits, (text) => encoding.count(text));
  // Copied to its exact length, because a command may be a view of a larger buffer.
  const command = new Uint8Array(made.command);
  const attachments = made.attachments.map((file) => ({ ...file, content: new Uint8Array(file.content) }));
  const outline = isOutlined ? outlineOf(Buffer.from(body.buffer)) : undefined;
  return { value: { outline, table: table === null ? encodings.table(name) : null, made: { ...made, command, attachments } }, transfer: [command.buffer, ...attachments.map(({ content }) => content.buffer)] };
});
