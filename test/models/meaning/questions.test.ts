import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Questions } from '../../../src/models/meaning/questions.ts';
import { RecallHealth } from '../../../src/models/meaning/recall-health.ts';

const SCOPE = { askers: [{ id: 'c', metadata: {} }], contexts: ['c'] };
const apps = { of: () => ({ ifStoreFails: 'fail' }) as const };
const logger = { warn: () => undefined };

/** Questions whose model and comparison throw the errors that a test sets. */
function failing() {
  const errors: { model?: Error; comparison?: Error } = {};
  const health = new RecallHealth(logger);
  const embed = async () => (errors.model ? Promise.reject(errors.model) : [[1]]);
  const nearest = async () => (errors.comparison ? Promise.reject(errors.comparison) : []);
  const embedder = { model: 'small', embed };
  const questions = new Questions({
    embedder,
    vectors: { isPrepared: true, nearest },
    apps,
    health,
  });

  async function statesAfter(recalls: number): Promise<string> {
    const states: string[] = [];
    for (let i = 0; i < recalls; i++) {
      await questions.meaningOf('dog', SCOPE);
      states.push(health.job.report().state);
    }
    return states.join(' ');
  }
  return { errors, statesAfter, reason: () => health.job.report().error?.reason ?? '' };
}

function postgresError(code: string, message: string): Error {
  return Object.assign(new Error(message), { code });
}

test('a question that the ranking does not take is not sent to the model', async () => {
  const sent: string[] = [];
  const embed = async (texts: readonly string[]) => {
    sent.push(...texts);
    return [[1]];
  };
  const questions = new Questions({
    embedder: { model: 'small', embed },
    vectors: { isPrepared: true, nearest: async () => [] },
    apps,
    health: new RecallHealth(logger),
  });
  for (const question of [' ', '\ufffc', '?', '👍', 'who is he', '犬', '42']) {
    await questions.meaningOf(question, SCOPE);
  }
  assert.deepEqual(sent, ['who is he', '犬', '42']);
});

test('a comparison that Postgres refuses is reported until one succeeds', async () => {
  const { errors, statesAfter, reason } = failing();
  errors.comparison = postgresError('42883', 'function sum(vector) does not exist');
  assert.equal(await statesAfter(1), 'failing');
  assert.match(reason(), /sum\(vector\) does not exist/);
  errors.comparison = postgresError('22000', 'a row with private words');
  await statesAfter(1);
  assert.doesNotMatch(reason(), /private/);
  delete errors.comparison;
  assert.equal(await statesAfter(1), 'ok');
});

for (const [step, error] of [
  ['model', new Error('the embedding server answered 429')],
  ['comparison', postgresError('57014', 'canceling statement due to statement timeout')],
] as const) {
  test(`a passing failure of the ${step} is reported after three in a row`, async () => {
    const { errors, statesAfter, reason } = failing();
    errors[step] = error;
    assert.equal(await statesAfter(2), 'ok ok');
    delete errors[step];
    await statesAfter(1);
    errors[step] = error;
    assert.equal(await statesAfter(3), 'ok ok failing');
    assert.ok(reason().includes(error.message), reason());
  });
}
