/** A model call in a room changes only its caller's exchanges. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { bearer, jwt, OPERATOR, SECRET } from '../../access/setup.ts';
import { delta, say, type Script } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { APIS, messageOf, startRooms, type Asking } from './setup.ts';

const { model, url, openRoom } = await startRooms(
  {
    FASTPACA_API_KEY: OPERATOR,
    FASTPACA_JWT_SECRET: SECRET,
    FASTPACA_JWT_AUDIENCE: '*',
    FASTPACA_JWT_CONTEXTS: '{sub}/*,room-*',
    FASTPACA_JWT_RIGHTS: 'read,append,generate',
  },
  bearer(OPERATOR),
);
const RETRY = { headers: { 'x-stainless-retry-count': '1' } };
const WHOLE = { headers: { 'fastpaca-history': 'whole' } };
const words = (text: string) => text.split(' ');
const breakOff: Script = (seen) => {
  delta(seen, { role: 'assistant', content: 'Ah' });
  seen.out.end();
};

/** The texts of the model's last prompt. */
function prompt(): string {
  const { messages, input } = model.seen.at(-1)?.body ?? {};
  return (JSON.stringify(messages ?? input).match(/(?<=")[SQAPR]\d+[a-z]?(?=")/g) ?? []).join(' ');
}

/**
 * Plays turns such as `bob Q1 A1 Q2 > A2`: a call with its answer. Without `>`, the turn is an
 * append. The person `-` has no name.
 */
async function play(turns: readonly string[], asking: Asking = {}) {
  const room = await openRoom();
  async function take(turn: string, own = asking) {
    const [request = '', reply] = turn.split(' > ');
    const [name = '', ...texts] = words(request);
    const person = name === '-' ? '' : name;
    if (reply !== undefined) model.next = [(seen) => say(seen, reply)];
    const answer = await (reply ? room.ask(person, texts, own) : room.post(person, texts[0] ?? ''));
    assert.ok(answer.status < 300, answer.text);
    return answer;
  }
  for (const turn of turns) await take(turn);
  return { ...room, take, shown: async () => (await room.log()).join(' ') };
}

const OPENING = ['bob Q1 > A1', 'bob Q1 A1 Q2 > A2', 'ada Q3 > A3'];
const [FIRST, SECOND, HERS] = ['bob:Q1 bob:A1', 'bob:Q2 bob:A2', 'ada:Q3 ada:A3'];
const ALL = `${FIRST} ${SECOND} ${HERS}`;
const LONG = 'Where-is-the-parcel-with-the-number-4111?';

/** The turns after OPENING, the log after them, and the last prompt if that is not the log. */
const CASES: Record<string, [turns: string[], log: string, prompt?: string]> = {
  "a history lacks another's turn": [['bob Q1 A1 Q2 A2 Q4 > A4'], `${ALL} bob:Q4 bob:A4`],
  "a history lacks another's turn in its middle": [
    ['bob Q1 A1 Q2 A2 Q4 > A4', 'ada Q3 A3 Q5 > A5', 'bob Q1 A1 Q2 A2 Q4 A4 Q6 > A6'],
    `${ALL} bob:Q4 bob:A4 ada:Q5 ada:A5 bob:Q6 bob:A6`,
  ],
  "a history has some of the others' messages, in another order": [
    ['cy P1', 'cy P2', 'bob Q1 A1 Q3 A3 P1 Q2 A2 Q4 > A4'],
    `${ALL} cy:P1 cy:P2 bob:Q4 bob:A4`,
  ],
  'a newcomer brings a history from elsewhere': [
    ['cy Q7 A7 Q8 > A8'],
    `${ALL} cy:Q7 cy:A7 cy:Q8 cy:A8`,
  ],
  'the caller edits his question': [['bob Q1 A1 Q2b > A4'], `${FIRST} ${HERS} bob:Q2b bob:A4`],
  'the caller edits a question, and keeps the later ones': [
    ['bob Q1 A1 Q2 A2 Q4 > A4', 'bob Q1 A1 Q2b A2 Q4 A4 Q5 > A5'],
    `${FIRST} ${HERS} bob:Q2b bob:A2 bob:Q4 bob:A4 bob:Q5 bob:A5`,
  ],
  'the caller regenerates his answer': [['bob Q1 A1 Q2 > A4'], `${FIRST} ${HERS} bob:Q2 bob:A4`],
  'the caller leaves out an exchange of his own': [
    ['bob Q1 A1 Q2 A2 Q4 > A4', 'bob Q1 A1 Q4 A4 Q5 > A5'],
    `${ALL} bob:Q4 bob:A4 bob:Q5 bob:A5`,
    'Q1 A1 Q4 A4 Q5',
  ],
  "the caller regenerates another's answer": [
    ['cy Q4 > A4', 'bob Q1 A1 Q2 A2 Q3 A3 Q4 > A5'],
    `${ALL} cy:Q4 cy:A4 cy:A5`,
    'Q1 A1 Q2 A2 Q3 A3 Q4',
  ],
  "the caller edits another's question": [['bob Q1 A1 Q2 A2 Q3b > A4'], `${ALL} bob:Q3b bob:A4`],
  "the caller says another's words": [['bob Q1 A1 Q2 A2 Q3 > A4'], `${ALL} bob:Q3 bob:A4`],
  "the caller regenerates the answer to another's long question, right after his own turn": [
    ['bob Q1 A1 Q2 A2 Q4 > A4', `cy ${LONG} > A5`, `bob Q1 A1 Q2 A2 Q4 A4 ${LONG} > A6`],
    `${ALL} bob:Q4 bob:A4 cy:${LONG} cy:A5 cy:A6`,
    'Q1 A1 Q2 A2 Q4 A4',
  ],
  'a history has an answer that its asker has regenerated': [
    ['ada Q3 A3 Q4 > A4', 'ada Q3 A3 Q4 > A4b', 'bob Q1 A1 Q2 A2 Q3 A3 Q4 A4 Q5 > A5'],
    `${ALL} ada:Q4 ada:A4b bob:Q5 bob:A5`,
  ],
  "a history lacks the caller's post and an announcement": [
    ['bob P1', 'ada Q3 A3 Q4 > A4', '- A9', 'bob Q1 A1 Q2 A2 Q5 > A5'],
    `${ALL} bob:P1 ada:Q4 ada:A4 :A9 bob:Q5 bob:A5`,
  ],
  'the caller has posted his question before': [
    ['bob Q4', 'cy P1', 'bob Q1 A1 Q2 A2 Q4 > A4'],
    `${ALL} bob:Q4 cy:P1 bob:A4`,
  ],
  "a history lacks a nameless answer to another's question": [
    ['ada Q4', '- A4', 'bob Q1 A1 Q2 A2 Q5 > A5'],
    `${ALL} ada:Q4 :A4 bob:Q5 bob:A5`,
  ],
  'a nameless program sends its own history': [
    ['- Q4 > A4', 'ada Q3 A3 Q5 > A5', '- Q4 A4 Q6 > A6', '- Q4 A4 Q6 > A7'],
    `${ALL} :Q4 :A4 ada:Q5 ada:A5 :Q6 :A7`,
  ],
  'a nameless program sends an old history of the room': [['- Q1 A1 Q4 > A4'], `${ALL} :Q4 :A4`],
};

for (const api of APIS) {
  for (const [name, [turns, log, sent]] of Object.entries(CASES)) {
    test(`${name}: ${api}`, async () => {
      const { shown } = await play([...OPENING, ...turns], { api });
      assert.equal(await shown(), log);
      assert.equal(prompt(), sent ?? words(log.replaceAll(/\w*:/g, '')).slice(0, -1).join(' '));
    });
  }
}

const ROOM = ['ada Q1 > A1', 'bob Q2 > A2', 'ada Q3 > A3', 'cy Q4 > A4'];
const READ = 'Q1 A1 Q2 A2 Q3 A3 Q4 A4';
const edited = (text: string) => ({ message: messageOf(text) });

/** Turns, the changes of single messages after them, Ada's call, and the texts that the log gains. */
const OUTDATED: Record<string, [string[], Record<number, object | undefined>, string, string]> = {
  "another's removed question": [ROOM, { 3: undefined }, `${READ} Q5`, 'Q5'],
  "another's edited question": [ROOM, { 3: edited('Q2b') }, `${READ} Q5`, 'Q5'],
  'her own removed question': [ROOM, { 5: undefined }, `${READ} Q5`, 'Q5'],
  'her own removed answer': [ROOM, { 6: undefined }, `${READ} Q5`, 'Q5'],
  'her own question, edited by the API': [ROOM, { 5: edited('Q3b') }, `${READ} Q5`, 'Q5'],
  'a turn that its author has replaced': [
    [...ROOM, 'cy Q1 A1 Q2 A2 Q3 A3 Q4b > A4b'],
    {},
    `${READ} Q5`,
    'Q5',
  ],
  'a removed post after the last answer': [
    [...ROOM, 'bob P1'],
    { 9: undefined },
    `${READ} P1 Q5`,
    'Q5',
  ],
  'a removed post before her question': [
    ['ada Q1 > A1', 'bob P1', 'ada Q3 > A3'],
    { 3: undefined },
    'Q1 A1 P1 Q3 A3 Q5',
    'Q5',
  ],
  'a removed exchange with the same answer as hers': [
    ['ada Q1 > A1', 'bob Q2 > A1', 'ada Q3 > A1', 'cy Q4 > A1'],
    { 3: undefined, 4: undefined },
    'Q1 A1 Q2 A1 Q3 A1 Q4 A1 Q5',
    'Q5',
  ],
  'a removed exchange with the same question as hers': [
    ['ada Q1 > A1', 'bob Q3 > A2', 'ada Q1 A1 Q3 > A3', 'cy Q4 > A4'],
    { 3: undefined, 4: undefined },
    'Q1 A1 Q3 A2 Q3 A3 Q4 A4 Q5',
    'Q5',
  ],
  'nothing that is left': [ROOM, { 3: undefined, 4: undefined }, 'Q2 A2 Q5 Q6', 'Q5 Q6'],
};

for (const [name, [turns, changes, request, added]] of Object.entries(OUTDATED)) {
  test(`an outdated history adds only its new turn: ${name}`, async () => {
    for (const asking of [...APIS.map((api) => ({ api })), WHOLE]) {
      const { send, take, stored, log } = await play(turns);
      for (const [seq, body] of Object.entries(changes))
        await send(body ? 'PUT' : 'DELETE', `/messages/${seq}`, body);
      const before = await stored();
      await take(`ada ${request} > A9`, asking);
      assert.deepEqual((await stored()).slice(0, before.length), before);
      const texts = (await log()).map((line) => line.replace(/\w*:/, ''));
      assert.deepEqual(texts.slice(before.length), words(`${added} A9`));
      assert.equal(prompt(), texts.slice(0, -1).join(' '));
    }
  });
}

test('an outdated history does not bring back the only other member', async () => {
  const { take, shown } = await play(['ada Q1 > A1', 'dan Q1 A1 Q2 > A2']);
  await call(`${url}/v1/contexts?purge=true&user=dan`, 'DELETE', undefined, bearer(OPERATOR));
  await take('ada Q1 A1 Q2 A2 Q3 > A3');
  await take('ada Q1 A1 Q2 A2 Q3 A3 Q4 > A4');
  assert.equal(prompt(), 'Q1 A1 Q3 A3 Q4');
  assert.equal(await shown(), `ada:Q1 ada:A1 ${HERS} ada:Q4 ada:A4`);
});

test("an outdated history still edits its caller's messages", async () => {
  const { take, shown } = await play([...ROOM, 'cy Q1 A1 Q2 A2 Q3 A3 Q4b > A4b']);
  const others = 'ada:Q1 ada:A1 bob:Q2 bob:A2 cy:Q4b cy:A4b';
  await take('ada Q1 A1 Q2 A2 Q3b A3 Q4 A4 Q5 > A5');
  assert.equal(await shown(), `${others} ada:Q3b ada:A3 ada:Q5 ada:A5`);
  await take('ada Q1 A1 Q2 A2 Q3b A3b Q4 A4 Q5b > A6');
  assert.equal(await shown(), `${others} ada:Q3b ada:A3b ada:Q5b ada:A6`);
});

test("a chat's only user returns to a turn that she has replaced", async () => {
  const turns = ['- S1', 'ada Q1 > A1', 'ada Q1 A1 Q2 > A2', 'ada Q1 A1 Q2b > A3'];
  const { shown } = await play([...turns, 'ada Q1 A1 Q2 A2 Q4 > A4']);
  assert.equal(await shown(), ':S1 ada:Q1 ada:A1 ada:Q2 ada:A2 ada:Q4 ada:A4');
});

test("whole histories store each member's first question, but no title request", async () => {
  const turns = [...OPENING, 'bob Q9 > A9', 'bob Q1 A1 Q2 A2 Q4 > A4'];
  assert.equal(await (await play(turns, WHOLE)).shown(), `${ALL} bob:Q4 bob:A4`);
});

test("a previous response takes back only its caller's later turns", async () => {
  const { take, shown } = await play([], { api: 'responses' });
  const { json } = await take('bob Q1 > A1');
  const after = { api: 'responses', fields: { previous_response_id: json['id'] } } as const;
  await take('ada Q3 > A3');
  await take('bob Q2 > A2', after);
  await take('ada Q4 > A4');
  await take('bob Q2b > A5', after);
  assert.equal(await shown(), `${FIRST} ${HERS} ada:Q4 ada:A4 bob:Q2b bob:A5`);
  assert.equal(prompt(), 'Q1 A1 Q3 A3 Q4 A4 Q2b');
});

test("a retry finds its answer behind another's turn", async () => {
  const { take, shown } = await play(['bob Q1 > A1', 'ada Q3 > A3']);
  assert.equal((await take('bob Q1 > A2', RETRY)).headers.get('idempotent-replayed'), 'true');
  assert.equal(await shown(), `${FIRST} ${HERS}`);
});

test("a retry replaces its broken answer behind another's turn", async () => {
  const { ask, take, shown } = await play([]);
  model.next = [breakOff];
  await ask('bob', ['Q1'], { fields: { stream: true } });
  await take('ada Q3 > A3');
  await take('bob Q1 > A1');
  assert.equal(await shown(), `${HERS} ${FIRST}`);
});

test("a tool's result reaches the model last, although another has asked meanwhile", async () => {
  const toolCall = { id: 'c', type: 'function', function: { name: 'f', arguments: '{}' } };
  const step = { role: 'assistant', content: null, tool_calls: [toolCall] };
  const result = { role: 'tool', tool_call_id: 'c', content: 'R1' };
  for (const sent of [['Q1', step, result], [result]]) {
    const { ask, post, take, log } = await play(['bob Q1']);
    await post('bob', step);
    await take('ada Q3 > A3');
    assert.equal((await ask('bob', sent)).status, 200);
    assert.equal(prompt(), 'Q3 A3 Q1 R1');
    assert.deepEqual((await log()).slice(0, 4), words(`${HERS} bob:Q1 bob:…`));
    assert.equal((await log()).length, 6);
  }
});

test('an edit takes back more exchanges than one command removes', async () => {
  const { send, take, shown } = await play(['bob Q1 > A1']);
  const texts = Array.from({ length: 140 }, (_, i) => `${i % 2 ? 'A' : 'Q'}${100 + i}`);
  await send('POST', '/messages', { messages: texts.map(messageOf) }, { 'fastpaca-user': 'bob' });
  await take('ada Q3 > A3');
  await take('bob Q1 A1 Q2 > A2');
  assert.equal(await shown(), `${FIRST} ${HERS} ${SECOND}`);
});

test('a caller without the right "write" continues his own history', async () => {
  const { ask, take, shown } = await play(OPENING);
  const headers = bearer(await jwt({ sub: 'bob', email: 'bob' }));
  await take('bob Q1 A1 Q2 A2 Q4 > A4', { headers });
  assert.equal((await ask('bob', words('Q1 A1 Q2b'), { headers })).status, 403);
  assert.equal(await shown(), `${ALL} bob:Q4 bob:A4`);
});

test("a nameless call edits a chat's only user's question, unless its history is another", async () => {
  const { take, shown } = await play(['ada Q1 > A1', 'ada Q1 A1 Q2 > A2', '- Q1 A1 Q2 > A3']);
  assert.equal(await shown(), 'ada:Q1 ada:A1 ada:Q2 ada:A3');
  await take('- Q7 A7 Q8 > A8');
  assert.equal(await shown(), 'ada:Q1 ada:A1 ada:Q2 ada:A3 :Q7 :A7 :Q8 :A8');
});

test('a user edits what she wrote before her account was merged', async () => {
  const { send, take, shown } = await play(['old Q1 > A1', 'old Q1 A1 Q2 > A2']);
  await send('PUT', '', { metadata: { user_id: 'new' } });
  await take('new Q1 A1 Q2b > A3');
  assert.match(await shown(), /^\w+:Q1 \w+:A1 new:Q2b new:A3$/);
});

test("a backend's system prompt has no author, and a person's own has", async () => {
  assert.match(await (await play(['bob S1 Q1 > A1', 'ada S2 Q3 > A3'])).shown(), /^:S2 bob:Q1/);
  const headers = bearer(await jwt({ sub: 'bob', email: 'bob' }));
  assert.match(await (await play(['bob S1 Q1 > A1'], { headers })).shown(), /^bob:S1 /);
});

test("a member's erasure leaves the backend's system prompt and announcements", async () => {
  const { shown } = await play(['eve S1 Q2 > A2', 'bob Q1 > A1', 'eve S2 Q3 > A3', '- A9']);
  await call(`${url}/v1/contexts?purge=true&user=eve`, 'DELETE', undefined, bearer(OPERATOR));
  assert.equal(await shown(), `:S2 ${FIRST} :A9`);
});

test("the backend's system prompt is no doubt in the first asker's erasure", async () => {
  const { id } = await play(['ivy S1 Q2 > A2', 'bob Q1 > A1']);
  await call(`${url}/v1/contexts?purge=true&user=ivy`, 'DELETE', undefined, bearer(OPERATOR));
  const leftovers = `${url}/v1/contexts?leftovers_of=ivy`;
  const { text } = await call(leftovers, 'GET', undefined, bearer(OPERATOR));
  assert.deepEqual(JSON.parse(text).contexts, [], id);
});

test("a system prompt reaches the model, but replaces nobody else's", async () => {
  const { shown } = await play(['ada S1', 'ada Q3 > A3', 'bob S2 Q1 > A1']);
  assert.deepEqual([prompt(), await shown()], ['S2 Q3 A3 Q1', `ada:S1 ${HERS} ${FIRST}`]);
});

test('a first system prompt in an own history loses no message', async () => {
  const { shown } = await play([...OPENING, 'bob S1 Q1 A1 Q2b > A4']);
  assert.equal(prompt(), 'S1 Q1 A1 Q3 A3 Q2b');
  assert.equal(await shown(), `${FIRST} ${HERS} bob:Q2b bob:A4`);
});

test("a request at an application's URL removes no other person's message", async () => {
  const headers = bearer(OPERATOR);
  const ask = (texts: string) => {
    const body = { model: 'gpt-4o', user: 'bob', messages: words(texts).map(messageOf) };
    return call(`${url}/v1/apps/shop/chat/completions`, 'POST', body, headers);
  };
  const answer = `A${'n-answer-that-no-other-chat-has'.repeat(4)}`;
  model.next = [(seen) => say(seen, answer)];
  const messages = `${url}/v1/contexts/${(await ask('Q1')).headers.get('fastpaca-context')}/messages`;
  await call(messages, 'POST', { message: messageOf('P1') }, { ...headers, 'fastpaca-user': 'cy' });
  assert.equal((await ask(`Q1 ${answer} Q2`)).status, 200);
  assert.match((await call(messages, 'GET', undefined, headers)).text, /"P1"/);
});

const fail: Script = ({ out }) => void out.writeHead(400).end('{"error":{"message":"No."}}');
const ONLY_HIS = ['ada Q3 > A3', 'bob Q1 > A1', 'bob Q1 A1 Q2 > A2'];
const MOVED = `${FIRST} ${HERS} ${SECOND}`;

/** The turns, Bob's request whose call fails, and the log after it. */
const FAILED: Record<string, [turns: string[], request: string, log: string]> = {
  'an edit': [OPENING, 'Q1 A1 Q2b', MOVED],
  'a regeneration': [OPENING, 'Q1 A1 Q2', MOVED],
  'an edit that keeps the later messages': [OPENING, 'Q1 A1 Q2b A2 Q4', MOVED],
  "an edit at the room's end": [ONLY_HIS, 'Q1 A1 Q2b', `${HERS} ${FIRST} ${SECOND}`],
  "a regeneration at the room's end": [ONLY_HIS, 'Q1 A1 Q2', `${HERS} ${FIRST} ${SECOND}`],
  'an edit with a first system prompt': [
    ONLY_HIS,
    'S1 Q3 A3 Q1 A1 Q2b',
    `:S1 ${HERS} ${FIRST} ${SECOND}`,
  ],
};

for (const [name, [turns, request, log]] of Object.entries(FAILED)) {
  test(`a failed call loses no message: ${name}`, async () => {
    const failures = [
      ...APIS.map((api) => ({ script: fail, asking: { api } })),
      { script: breakOff, asking: { fields: { stream: true } } },
    ];
    for (const { script, asking } of failures) {
      const { ask, take, shown } = await play(turns);
      model.next = [script];
      await ask('bob', words(request), asking);
      assert.equal(await shown(), log);
      await take('bob Q1 A1 Q2 A2 Q5 > A5');
      assert.equal(await shown(), `${log} bob:Q5 bob:A5`);
    }
  });
}

test('the retry of a failed regeneration gets a new answer', async () => {
  const { ask, take, shown } = await play(OPENING);
  model.next = [fail];
  await ask('bob', words('Q1 A1 Q2'));
  await take('bob Q1 A1 Q2 > A4', RETRY);
  assert.equal(await shown(), `${FIRST} ${HERS} bob:Q2 bob:A4`);
});

test('an erasure takes a message that a failed call has put back, with its original', async () => {
  const { ask, send } = await play(OPENING);
  model.next = [fail];
  await ask('bob', words('Q1 A1 Q2b'));
  await send('DELETE', '/messages/3?erase=true&family=false');
  const { text } = await send('GET', '/messages?include=all');
  assert.deepEqual(text.match(/"[QA]2"/g), ['"A2"', '"A2"']);
});

test('a failed call puts back nothing that was erased during it', async () => {
  for (const path of ['~/messages/3?erase=true', '?purge=true&user=voter']) {
    const { id, ask, send } = await play(OPENING);
    const vote = { metadata: { vote: 'Q2' } };
    const voter = { 'fastpaca-user': 'voter' };
    assert.equal((await send('PATCH', '/messages/4/metadata', vote, voter)).status, 200);
    const erasure = `${url}/v1/contexts${path.replace('~', `/${id}`)}`;
    const erase = () => call(erasure, 'DELETE', undefined, bearer(OPERATOR));
    model.next = [(seen) => void erase().then(() => fail(seen))];
    await ask('bob', words('Q1 A1 Q2b'));
    assert.doesNotMatch((await send('GET', '/messages')).text, /"Q2"/);
  }
});

test('a failed call puts its removals back behind a post that came during it', async () => {
  const { ask, post, shown } = await play(OPENING);
  model.next = [(seen) => void post('cy', 'P1').then(() => fail(seen))];
  assert.equal((await ask('bob', words('Q1 A1 Q2b'))).status, 400);
  assert.equal(await shown(), `${FIRST} ${HERS} cy:P1 ${SECOND}`);
});
