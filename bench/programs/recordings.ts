/**
 * `npm run bench -- recordings FOLDER`: replays cassettes of VCR.py, such as those of Pydantic AI,
 * through a node. Each request has only its new messages, and a stand-in serves the recorded
 * answer. A last question then makes the node send the whole conversation from its log.
 * An exchange of the Messages API also goes whole to an application's URL, and is read back there.
 * Exits with 1 if a difference has no explanation. `--verbose` names the exchanges of each class.
 */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { isDeepStrictEqual } from 'node:util';
import { dialectOf } from '../../src/messages/dialects.ts';
import type { JsonObject } from '../../src/base/json.ts';
import { call, ClusterProcesses } from '../../test/support/processes.ts';
import { operand, optional, toggle } from '../flags.ts';
import { refuse, startProgram } from '../program.ts';
import {
  continuation,
  conversationsIn,
  MESSAGES,
  renamesCall,
  type Exchange,
} from '../recordings/cassettes.ts';
import {
  isAnswered,
  judgeAnswer,
  judgeSentBack,
  objects,
  programChange,
} from '../recordings/judge.ts';
import { endsWith, judgeBlocksSentBack, judgeRepeatedIds } from '../recordings/messages.ts';

const UNEXPLAINED = 'UNEXPLAINED';
const LAST_QUESTION = { role: 'user', content: 'One more question.' };
const MADE_RESULT = 'No result was recorded for this call.';
/** Members of a request that the gateway sets. */
const SET = ['messages', 'input', 'store', 'include', 'stream_options'];

/** A request through the node: the body that the model got, and the program's answer. */
interface Played {
  readonly body: JsonObject;
  readonly got: readonly JsonObject[];
  /** The id of the context that the node names. */
  readonly context: string | null;
  readonly answer: { readonly status: number; readonly text: string };
}

const options = startProgram('recordings FOLDER', {
  folder: operand(optional(String, 'folder with cassettes, such as the tests of pydantic-ai')),
  verbose: toggle('names the exchanges of each class'),
});
const folder = options.folder ?? refuse('Name a folder with cassettes.');

/** Names of the exchanges, by topic and class. */
const classes = new Map<string, string[]>();
const standIn: { serves?: Exchange; body: JsonObject } = { body: {} };
const upstream = createServer(async (request, out) => {
  const body = await text(request);
  if (request.method !== 'POST' || standIn.serves === undefined) return out.writeHead(404).end();
  standIn.body = JSON.parse(body);
  const { status, contentType, body: answer } = standIn.serves;
  return out.writeHead(status, { 'content-type': contentType }).end(answer);
}).listen(0, '127.0.0.1');
await once(upstream, 'listening');
const cluster = await ClusterProcesses.start(1, {
  FASTPACA_UPSTREAM_URL: `http://127.0.0.1:${(upstream.address() as AddressInfo).port}/v1`,
});

function note(topic: string, verdict: string | null, { name, path }: Exchange): void {
  const key = `${path === MESSAGES ? 'Anthropic' : 'OpenAI'}. ${topic}: ${verdict ?? UNEXPLAINED}`;
  classes.set(key, [...(classes.get(key) ?? []), name]);
}

async function send(base: string, exchange: Exchange, messages: unknown): Promise<Played> {
  const { path, query, member, request } = exchange;
  standIn.serves = exchange;
  standIn.body = {};
  const response = await fetch(`${base}/${path}${query}`, {
    method: 'POST',
    headers: { 'content-type': 'application/json', 'fastpaca-budget': '1000000' },
    body: JSON.stringify({ ...request, [member]: messages }),
  });
  const answer = { status: response.status, text: await response.text() };
  const got = standIn.body[member] ?? [];
  const list = typeof got === 'string' ? [{ role: 'user', content: got }] : (got as JsonObject[]);
  return {
    body: standIn.body,
    got: list,
    answer,
    context: response.headers.get('fastpaca-context'),
  };
}

/** One for each exchange, and one for the last question. `dialect` undefined: that of the model. */
async function play(exchanges: readonly Exchange[], id: string, dialect?: string) {
  const context = `${cluster.node(0).url}/v1/contexts/${id}`;
  const played: Played[] = [];
  for (const [i, exchange] of exchanges.entries()) {
    const before = exchanges[i - 1];
    const isWhole = before === undefined || renamesCall(before, exchange);
    const sent = isWhole ? exchange.request[exchange.member] : continuation(before, exchange).added;
    played.push(await send(context, exchange, sent));
    if (i === 0 && dialect !== undefined) await call(context, 'PUT', { dialect });
  }
  const last = exchanges.at(-1) as Exchange;
  if (isAnswered(last)) played.push(await send(context, last, [LAST_QUESTION]));
  return played;
}

/** The messages between those of the request before and the new ones; null if any of these differ. */
function between(before: Played, { got }: Played, added: readonly JsonObject[]) {
  const end = got.length - added.length;
  const others = [...got.slice(0, before.got.length), ...got.slice(end)];
  if (!isDeepStrictEqual(others, [...before.got, ...added])) return null;
  const back = got.slice(before.got.length, end);
  return back.filter((message) => !isMadeResult(message));
}

function isMadeResult({ content, output }: JsonObject): boolean {
  const blocks = objects(content);
  return blocks.length > 0 ? blocks.every(isMadeResult) : (content ?? output) === MADE_RESULT;
}

function judgeBack(exchange: Exchange, back: readonly JsonObject[], { got }: Played) {
  if (exchange.path === MESSAGES) return judgeBlocksSentBack(exchange, back);
  return judgeSentBack(exchange, back, got);
}

function judgeRequest(exchanges: readonly Exchange[], played: readonly Played[], i: number) {
  const [exchange, own] = [exchanges[i] as Exchange, played[i] as Played];
  const rest = (body: JsonObject) => Object.entries(body).filter(([name]) => !SET.includes(name));
  if (!isDeepStrictEqual(rest(own.body), rest(exchange.request))) return null;
  const [before, earlier] = [exchanges[i - 1], played[i - 1]];
  if (before === undefined || earlier === undefined)
    return isDeepStrictEqual(own.got, exchange.messages) ? 'the first, equal' : null;
  if (renamesCall(before, exchange)) {
    const isEqual = isDeepStrictEqual(own.got, exchange.messages);
    return isEqual ? 'equal, but sent whole: the program renames a call' : null;
  }
  const { answer, added } = continuation(before, exchange);
  const back = between(earlier, own, added);
  if (back === null) return judgeRepeatedIds(exchange, own.got);
  if (isDeepStrictEqual(own.got, exchange.messages)) return 'equal';
  if (isDeepStrictEqual(back, answer)) return 'equal, but for an earlier answer';
  const verdict = judgeBack(before, back, earlier);
  if (verdict !== 'as written') return verdict && `the answer went back ${verdict}`;
  return exchange.hadState ? 'the recorded upstream kept the history' : programChange(answer, back);
}

/** A window of the Messages API begins with the user, even if its conversation does not. */
function judgeLast(last: Exchange, before: Played, after: Played): string | null {
  const needsOpening = last.path === MESSAGES && before.got[0]?.['role'] === 'assistant';
  const got = needsOpening ? after.got.slice(1) : after.got;
  const back = between(before, { ...after, got }, [LAST_QUESTION]);
  const verdict = back && judgeBack(last, back, before);
  return verdict && needsOpening ? `${verdict}, and the window opens with the user` : verdict;
}

async function replay(exchanges: readonly Exchange[], id: string): Promise<void> {
  const played = await play(exchanges, id, 'none');
  for (const [i, exchange] of exchanges.entries()) {
    note('Answers', judgeAnswer(exchange, (played[i] as Played).answer), exchange);
    note('Requests', judgeRequest(exchanges, played, i), exchange);
  }
  const last = exchanges.at(-1) as Exchange;
  const [before, after] = played.slice(exchanges.length - 1);
  if (before !== undefined && after !== undefined) {
    note('Last answers, from the log', judgeLast(last, before, after), last);
  }
  const { name } = dialectOf(String(last.request['model']));
  if (name === 'none') return;
  const inDialect = await play(exchanges, `${id}-${name}`);
  const isSame = inDialect.every(({ got }, i) => isDeepStrictEqual(got, played[i]?.got));
  note('Conversations with a dialect', isSame ? 'unchanged' : `changed by ${name}`, last);
}

/** Sends the requests as they were recorded, and reads the log after each answer. */
async function replayWhole(exchanges: readonly Exchange[], app: string): Promise<void> {
  const { url } = cluster.node(0);
  for (const [i, exchange] of exchanges.entries()) {
    const { body, answer, context } = await send(
      `${url}/v1/apps/${app}`,
      exchange,
      exchange.messages,
    );
    const isSame = JSON.stringify(body) === JSON.stringify(exchange.request);
    note(
      'Whole requests',
      isSame && answer.text === exchange.body ? 'unchanged both ways' : null,
      exchange,
    );
    if (!isAnswered(exchange)) continue;
    const before = exchanges[i - 1];
    const added = before === undefined ? exchange.messages : continuation(before, exchange).added;
    const { json } = await call(`${url}/v1/contexts/${context}/messages?limit=1000`);
    note(
      'Read back',
      endsWith(objects(json['messages']), added, exchange) ? 'equal' : null,
      exchange,
    );
  }
}

const hosts = new Set<string>();
let count = 0;
try {
  for (const all of conversationsIn(folder)) {
    const exchanges = all.filter(({ request }) => request['background'] !== true);
    for (const exchange of all.filter((each) => !exchanges.includes(each)))
      note('Not replayed', 'the gateway refuses background', exchange);
    for (const { host } of exchanges) hosts.add(host);
    count += exchanges.length;
    if (exchanges.length > 0) await replay(exchanges, `c${count}`);
    if (exchanges[0]?.path === MESSAGES) await replayWhole(exchanges, `a${count}`);
  }
} finally {
  await cluster.stop();
  upstream.close().closeAllConnections();
}

console.log(`${count} exchanges with ${hosts.size} hosts`);
for (const key of [...classes.keys()].toSorted()) {
  const names = classes.get(key) ?? [];
  console.log(`${String(names.length).padStart(5)}  ${key}`);
  if (options.verbose || key.endsWith(UNEXPLAINED))
    for (const name of names) console.log(`         ${name}`);
}
if (count === 0 || [...classes.keys()].some((key) => key.endsWith(UNEXPLAINED)))
  process.exitCode = 1;
