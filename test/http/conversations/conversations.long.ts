/** The Conversations API over a real store: pages, item ids and repeated calls. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { HI, list, play, startApi, talk, upTo } from '../tables.ts';

const { app, node, table } = await startApi();

const ITEMS = '/conversations/talk/items';
table('talk', 'a context answers as a conversation of OpenAI')(`
  POST ~/messages {create: {metadata: {a: 1}}, ${talk(21)}} => 201
  GET ${ITEMS}?include=a&include=b&include[]=c => 200 data.length: 20, data.0.content.text: ["text 21"], has_more: true
  ${upTo(100, (n) => `GET ${ITEMS}?limit=${n}`)}
  POST ${ITEMS}?include=a&include[]=b&include[]=c {items: [${HI}]} | idempotency-key: k => 200
  GET ${ITEMS}/$last_id?include=a&include[]=b&include[]=c => 200 content.text: [hi]
  POST ${ITEMS} {items: [${HI}]} | idempotency-key: k => 200
  GET ${ITEMS}/$last_id => 200 content.text: [hi]
  POST ${ITEMS} {items: [{type: item_reference, id: r}]} => 200 first_id: r
  POST ${ITEMS} {items: [{type: item_reference, id: r}]} => 409 error.code: message_exists, error.type: invalid_request_error, error.param: null
  POST ~/messages {message: {id: msg_1, role: user, content: mine}} => 201 seq: 24
  GET ${ITEMS}/msg_1 => 200 id: msg_1, content.text: [mine]
  DELETE ${ITEMS}/msg_1 => 200 id: talk, object: conversation
  GET ~/messages/1 => 200
  GET ~ => 200 message_count: 23, erasing: absent
  GET ${ITEMS}/msg_1 => 404 error.code: message_not_found
  POST /conversations/talk {metadata: {topic: demo}} => 200 metadata: {topic: demo}
  POST /conversations/talk {metadata: {}, token_budget: 5} => 400 error.param: token_budget
  POST /conversations/talk {metadata: null} => 200 metadata: {}
  POST /conversations/talk-none {metadata: {}} => 404
  POST /conversations {safety_identifier: u, metadata: {a: b}} => 200 metadata: {a: b}
  POST /conversations {safety_identifier: null} => 200 metadata: {}
  DELETE /conversations/talk => 200 deleted: true
  GET ~ => 200 status: tombstoned, message_count: 23
  GET ${ITEMS} => 404 error.code: context_not_found
  POST ~/undelete => 200
  GET ${ITEMS} => 200
`);

const REQUEST = '{type: mcp_approval_request, id: mcpr_1}';
const RESPONSE = '{type: mcp_approval_response, approval_request_id: mcpr_1, approve: true}';
const OF_IDS = '/conversations/ids/items';
table('ids', 'messages hold the given ids of items, and no generated ones or positions')(`
  PUT ~ => 201
  POST ${OF_IDS} {items: [${REQUEST}, ${RESPONSE}, {id: msg_1, role: user, content: a}, ${HI}]} => 200
  GET ~/messages?limit=2 => 200 messages.parts: [[${REQUEST}], [${RESPONSE}]]
  GET ~/messages?from_seq=3 => 200 messages.metadata: [{fastpaca: {openai: {type: message, status: completed, id: msg_1}}}, {}]
  POST ${OF_IDS} {items: [{id: rs_1}, {id: rs_2, type: null}]} => 200
  GET ${OF_IDS}?limit=2 => 200 data: [{id: rs_2, type: item_reference}, {id: rs_1, type: item_reference}]
  POST ${OF_IDS} {items: [{id: msg_seq1, role: user, content: copy}]} => 200 last_id.length: 36
  GET ${OF_IDS}/$last_id => 200 content.text: [copy]
`);

const OLDER = ['mcp_approval_request', 'local_shell_call_output', 'additional_tools'];
const OF_OLD = '/conversations/old/items';
table('old', 'items with the id beside the part answer to it and to their position')(`
  POST ~/messages {create: true, messages: [${OLDER.map((type, i) => `{id: i_${i}, role: assistant, parts: [{type: ${type}}]}`)}]} => 201
  GET ${OF_OLD}/item_seq1 => 200 id: i_0, type: mcp_approval_request
  GET ${OF_OLD}?order=asc&after=item_seq1 => 200 data: [{id: i_1, type: ${OLDER[1]}}, {id: i_2, type: ${OLDER[2]}}]
  ${OLDER.map((type, i) => `GET ${OF_OLD}/i_${i} => 200 type: ${type}\nDELETE ${OF_OLD}/i_${i} => 200`).join('\n')}
  GET ${OF_OLD} => 200 data: []
`);

test('pages skip removed messages, however many', async (t) => {
  const { mock } = t.mock.method(node.store.reads, 'read');
  const reads = (verb: string): number => mock.calls.filter((call) => call.arguments[1].verb === verb).length;
  const page = 'GET /conversations/c/items?limit=';
  const rows = `POST ~/messages {create: true, message: {role: user, content: first}} => 201
    ${`POST ~/messages {messages: [${list(1000, () => HI)}]} => 201\n`.repeat(3)}
    POST ~/rewind {to_seq: 1, messages: [${['a', 'b', 'c'].map((text) => `{role: user, content: ${text}}`)}]} => 200
    ${page}2 => 200 data.content.text: [[c], [b]], has_more: true
    ${page}2&after=$last_id => 200 data.content.text: [[a], [first]], has_more: false
    ${page}3&order=asc => 200 data.content.text: [[first], [a], [b]], has_more: true
    ${page}3&order=asc&after=$last_id => 200 data.content.text: [[c]], has_more: false`;
  await play(app, 'c', rows);
  assert.deepEqual([reads('tail'), reads('messages')], [2, 2]);
});

test('a page may come of more items than a call takes arguments', async () => {
  const parts = Array.from({ length: 4096 }, (_, i) => ({ type: 'tool_call', toolCallId: `${i}` }));
  const create = { policy: { strategy: 'manual' } };
  const payload = { create, message: { role: 'assistant', parts } };
  for (let i = 0; i < 34; i++) await app.inject({ method: 'POST', url: '/v1/contexts/calls/messages', payload });
  await play(app, '', 'GET /conversations/calls/items?limit=32 => 200 data.0.id: fc_seq34_4095, data.length: 32, has_more: true');
});
