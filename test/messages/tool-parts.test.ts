/** Calls and results of every layout. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { JsonObject } from '../../src/base/json.ts';
import { classifyPart, PartRole, roleOfType, toolNameOf } from '../../src/messages/tool-parts.ts';

const { none, call, result, both } = PartRole;
const words = (text: string): string[] => text.trim().split(/\s+/);
const REFERENCES = 'tool_use_id toolUseId tool_call_id toolCallId call_id callId';

test('each type is paired by the fields of its layout, and by no field is an ordinary part', () => {
  const rows: [PartRole, types: string, fields: string][] = [
    [call, 'function custom mcp_approval_request server_tool_use mcp_tool_use', 'id'],
    [call, 'invalid_tool_call server_tool_call google_search_call google_maps_call', 'id'],
    [call, 'url_context_call code_execution_call mcp_server_tool_call', 'id'],
    [call, 'processing_call retrieval_call', 'id'],
    [call, 'function_call', 'call_id callId id'],
    [call, 'program computer_call', 'call_id callId'],
    [call, 'tool_use', 'id tool_use_id'],
    [call, 'tool_call', `${REFERENCES} id`],
    [call, 'tool-call function.call', 'toolCallId tool_call_id'],
    [call, 'builtin-tool-call', 'tool_call_id'],
    [call, 'tool-approval-request', 'approvalId'],
    [call, 'tool-weather dynamic-tool tool-return', 'toolCallId'],
    [result, 'tool_result', `${REFERENCES} id`],
    [result, 'local_shell_call_output', 'call_id callId id'],
    [result, 'function_call_output web_search_tool_result', REFERENCES],
    [result, 'mcp_approval_response mcp_call', 'approval_request_id'],
    [result, 'tool-result tool-error', 'toolCallId'],
    [result, 'tool-return', 'tool_call_id'],
    [result, 'tool-approval-response', 'approvalId'],
    [result, 'text image_url', 'tool_call_id toolCallId'],
  ];
  for (const [role, types, fields] of rows) {
    for (const type of words(types)) {
      assert.deepEqual(classifyPart({ type }), { role: none, callId: '' }, type);
      for (const field of words(fields)) {
        const found = classifyPart({ type, [field]: 'a' });
        assert.deepEqual(found, { role, callId: 'a' }, `${type} ${field}`);
      }
    }
  }
});

test('ids may be nested, empty or missing, and a UI part may hold its result', () => {
  const rows: [JsonObject, PartRole, string][] = [
    [{ type: 'function', function: {} }, none, ''],
    [{ type: 'function', function: { arguments: '{}' } }, call, 'call'],
    [{ type: 'custom', custom: { input: '' } }, call, 'call'],
    [{ type: 'tool_use', id: '' }, call, 'call'],
    [{ type: 'function_call', call_id: '', id: 'own' }, call, 'call'],
    [{ type: 'function_call', call_id: 'a', id: 'own' }, call, 'a'],
    [{ type: 'tool_result', tool_use_id: 'a', id: 'own' }, result, 'a'],
    [{ type: 'web_search_call', id: 'own' }, none, ''],
    [{ type: 'text', tool_call_id: '' }, none, ''],
    [{ type: 'mcp_call', providerData: { approval_request_id: 'a' } }, result, 'a'],
    [{ type: 'hosted_tool_call', name: 'mcp_approval_request', id: 'a' }, call, 'a'],
    [{ type: 'tool-weather', toolCallId: 'a', state: 'input-available' }, call, 'a'],
    [{ type: 'tool-weather', toolCallId: 'a', state: 'output-available' }, both, 'a'],
    [{ type: 'tool-weather', toolCallId: 'a', state: 'output-denied' }, both, 'a'],
    [{ type: 'tool-weather', toolCallId: 'a', output: 0 }, both, 'a'],
    [{ type: 'dynamic-tool', toolCallId: 'a', errorText: 'no' }, both, 'a'],
    [{ type: 'tool_result', toolCallId: 7 }, none, ''],
    [{ type: 7 }, none, ''],
    [{}, none, ''],
  ];
  for (const [part, role, callId] of rows) {
    assert.deepEqual(classifyPart(part), { role, callId }, JSON.stringify(part));
  }
});

test('a tool message of text and images is one result, even without an id', () => {
  const rolesIn = (role: string, types: string): PartRole[] => {
    const parts = words(types).map((type) => ({ type }));
    return parts.map((part) => classifyPart(part, { role, parts }).role);
  };
  assert.deepEqual(rolesIn('tool', 'text image_url text'), [result, none, none]);
  assert.deepEqual(rolesIn('tool', 'text file'), [none, none]);
  assert.deepEqual(rolesIn('tool', 'image_url text'), [none, none]);
  assert.deepEqual(rolesIn('user', 'text'), [none]);
});

test('an id above 200 characters is shortened, and different ones stay different', () => {
  const stored = (id: string): string => classifyPart({ type: 'tool_use', id }).callId;
  const longest = 'x'.repeat(200);
  assert.equal(stored(longest), longest);
  assert.match(stored(`${longest}a`), /^x{64}~201~[\da-f]{2,16}$/);
  assert.equal(stored(`${longest}a`), stored(`${longest}a`));
  assert.notEqual(stored(`${longest}a`), stored(`${longest}b`));
});

test('a type alone suggests a role, but an approval has none', () => {
  const types = words(
    'mcp_call tool_use tool-weather x_output tool-result tool-approval-request text',
  );
  assert.deepEqual(types.map(roleOfType), [call, call, call, result, result, none, none]);
});

test("a tool's name is in a field, in a nested member, or in the type", () => {
  const rows: [string, JsonObject, string][] = [
    ['tool-call', { toolName: 'a', name: 'b' }, 'a'],
    ['tool-call', { name: ' ', tool_name: 'a' }, 'a'],
    ['function', { function: { name: 'a' } }, 'a'],
    ['custom', { custom: { name: 'a' } }, 'a'],
    ['other', { other: { name: 'a' } }, ''],
    ['tool-weather', {}, 'weather'],
    ['web_search_call', {}, 'web_search'],
  ];
  for (const [type, fields, name] of rows) assert.equal(toolNameOf(type, fields), name, type);
  for (const type of words('tool-call tool_call function_call custom_tool_call')) {
    assert.equal(toolNameOf(type, {}), '', type);
  }
});
