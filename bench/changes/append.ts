/** The write whose change the feed reports. */
import assert from 'node:assert/strict';
import { call } from '../../test/support/processes.ts';

const MESSAGE = { role: 'user', content: 'Where is the bicycle? '.repeat(20) };

/** Appends to the one conversation of a person, which has the person's id. Returns its version. */
export async function appendAs(url: string, person: string): Promise<number> {
  const body = { create: true, message: MESSAGE };
  const headers = { 'fastpaca-user': person };
  const sent = await call(`${url}/v1/contexts/${person}/messages`, 'POST', body, headers);
  assert.equal(sent.status, 201, sent.text);
  return Number(sent.json['version']);
}
