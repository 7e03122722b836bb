/** Reads the exchanges with the gateway's three APIs from cassettes of VCR.py, and finds the conversations in them. */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { parse } from 'yaml';
import { isObject, parseOr, type JsonObject } from '../../src/base/json.ts';

const PATH = /\/(chat\/completions|responses|v1\/messages)([?#].*)?$/;
/** The path of Anthropic's Messages API. */
export const MESSAGES = 'v1/messages';

export interface Exchange {
  readonly name: string;
  readonly host: string;
  readonly path: string;
  readonly query: string;
  /** The member of the request that has its messages. */
  readonly member: 'messages' | 'input';
  /** Without the members that name a state of the upstream. */
  readonly request: JsonObject;
  readonly messages: readonly JsonObject[];
  /** The request had only new messages, because its upstream kept the others. */
  readonly hadState: boolean;
  readonly status: number;
  readonly contentType: string;
  readonly body: string;
}

interface Interaction {
  readonly request: { method: string; uri: string; parsed_body?: unknown; body?: string };
  readonly response: {
    status: { code: number };
    headers: Record<string, string[] | undefined>;
    parsed_body?: unknown;
    body?: { string: unknown };
  };
}

/** Each conversation is a list of exchanges, of which each goes on from the one before. */
export function* conversationsIn(folder: string): Generator<Exchange[]> {
  for (const file of globSync('**/*.yaml', { cwd: folder }).toSorted()) {
    const text = readFileSync(join(folder, file), 'utf8');
    if (!/uri: .*\/(chat\/completions|responses|v1\/messages)/.test(text)) continue;
    const cassette = parse(text, { version: '1.1', maxAliasCount: -1, logLevel: 'error' });
    const interactions: Interaction[] = cassette?.interactions ?? [];
    const conversations: Exchange[][] = [];
    for (const [i, interaction] of interactions.entries()) {
      const exchange = exchangeOf(interaction, `${file} #${i + 1}`);
      if (exchange === null) continue;
      const known = conversations.findLast((list) => goesOn(list.at(-1) as Exchange, exchange));
      if (known === undefined) conversations.push([exchange]);
      else known.push(exchange);
    }
    yield* conversations;
  }
}

function exchangeOf({ request, response }: Interaction, name: string): Exchange | null {
  const [, path, query = ''] = PATH.exec(request.uri) ?? [];
  const sent = request.parsed_body ?? parseOr(String(request.body), null);
  if (path === undefined || request.method !== 'POST' || !isObject(sent)) return null;
  const { previous_response_id, conversation, ...fields } = JSON.parse(JSON.stringify(sent));
  const member = path === 'responses' ? 'input' : 'messages';
  const given: string | JsonObject[] = fields[member] ?? [];
  const { parsed_body: parsed, body, headers, status } = response;
  return {
    name,
    host: new URL(request.uri).host,
    path,
    query,
    member,
    request: fields,
    messages: typeof given === 'string' ? [{ role: 'user', content: given }] : given,
    hadState: Boolean(previous_response_id ?? conversation),
    status: status.code,
    contentType: headers['content-type']?.[0] ?? 'application/json',
    body: parsed === undefined ? String(body?.string) : JSON.stringify(parsed),
  };
}

function goesOn(before: Exchange, next: Exchange): boolean {
  if (before.status !== 200 || before.path !== next.path) return false;
  if (next.hadState) return true;
  const { answer, added } = continuation(before, next);
  // A request with an answer of the program's own is a changed history, which no log completes.
  if (next.path === MESSAGES && [...answer, ...added].filter(isOfModel).length > 1) return false;
  const opening = next.messages.slice(0, before.messages.length);
  return answer.length > 0 && added.length > 0 && isDeepStrictEqual(opening, before.messages);
}

/** The messages that a request has beyond the one before: the program's copy of the answer, and new ones. */
export function continuation(before: Exchange, next: Exchange) {
  if (next.hadState) return { answer: [], added: next.messages };
  const rest = next.messages.slice(before.messages.length);
  const end = rest.findIndex((message) => !isOfModel(message));
  const count = end === -1 ? rest.length : end;
  return { answer: rest.slice(0, count), added: rest.slice(count) };
}

function isOfModel({ role, type, execution }: JsonObject): boolean {
  if (role !== undefined) return role === 'assistant';
  return execution === 'server' || !/_output$|_response$/.test(String(type));
}

/** Whether the program's copy of an answer has a call under an id that the provider did not write. */
export function renamesCall(before: Exchange, next: Exchange): boolean {
  if (before.path === MESSAGES) return false;
  const member = before.path === 'responses' ? 'call_id' : 'id';
  const { answer } = continuation(before, next);
  const calls = before.path === 'responses' ? answer : answer.flatMap((m) => m['tool_calls'] ?? []);
  const written = before.body.replaceAll('": "', '":"');
  const ids = calls.filter(isObject).map((call) => call[member]);
  return ids.some((id) => typeof id === 'string' && !written.includes(`"${member}":"${id}"`));
}
