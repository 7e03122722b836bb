/** Attachments in the state machine: pieces in order, each once, and kept for as long as a message refers to them. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { describe, it } from 'node:test';
import { ATTACHMENT_BYTES_MAX, findReferences, PIECE_BYTES, readAttachment, referenceText, type Command } from '../../src/contexts/index.ts';
import { append, codeOf, compact, created, MemoryRows, message, user, type Part } from '../support/contexts-fixture.ts';

const START = 1_700_000_000_000;
const HOUR = 3_600_000;

function fileOf(bytes: number, fill = 1): { readonly sha: string; readonly pieces: readonly Command[]; readonly part: Part } {
  const content = new Uint8Array(bytes).fill(fill);
  const sha = hash('sha256', content);
  const pieces = Array.from({ length: Math.ceil(bytes / PIECE_BYTES) }, (_, piece): Command => ({ type: 'attach', context: 'c', sha, bytes, piece, content: content.subarray(piece * PIECE_BYTES, (piece + 1) * PIECE_BYTES) }));
  return { sha, pieces, part: { type: 'image', image: `AQEBAQEB\u0001${sha}` } };
}

const next = (rows: MemoryRows, command: Command | undefined, stampMs = START): unknown[] => {
  const { reply } = rows.run(command ?? assert.fail(), stampMs);
  return reply.ok && reply.type === 'attach' ? [reply.next, reply.isWhole] : [codeOf(reply)];
};
const piecesIn = (rows: MemoryRows): number => [...rows.stored.keys()].filter((name) => name.startsWith('attachmentPiece|')).length;

describe('attachments', () => {
  it('take their pieces in order, each once', () => {
    const rows = created();
    const { pieces, sha } = fileOf(2 * PIECE_BYTES + 5);
    assert.deepEqual(next(rows, pieces[1]), [0, false]);
    assert.deepEqual(next(rows, pieces[0]), [1, false]);
    assert.deepEqual(next(rows, pieces[0]), [1, false]);
    assert.deepEqual(next(rows, pieces[1]), [2, false]);
    assert.deepEqual(next(rows, pieces[2]), [3, true]);
    assert.deepEqual(next(rows, pieces[0]), [3, true]);
    assert.deepEqual([readAttachment(rows, 'c', sha)?.pieceCount, piecesIn(rows)], [3, 3]);
    assert.equal(codeOf(new MemoryRows().run(pieces[0] ?? assert.fail()).reply), 'context_not_found');
  });

  it('may have the largest size, and no byte more', () => {
    const first = { type: 'attach', context: 'c', sha: 'a'.repeat(64), piece: 0, content: new Uint8Array(PIECE_BYTES) } as const;
    assert.deepEqual(next(created(), { ...first, bytes: ATTACHMENT_BYTES_MAX }), [1, false]);
    assert.deepEqual(next(created(), { ...first, bytes: ATTACHMENT_BYTES_MAX + 1 }), ['invalid_command']);
  });

  it('must be whole before a message refers to them', () => {
    const rows = created();
    const { pieces, part, sha } = fileOf(PIECE_BYTES + 1);
    next(rows, pieces[0]);
    assert.equal(codeOf(rows.run(append([message('user', [part])])).reply), 'attachment_missing');
    assert.equal(rows.head.lastSeq, 0);
    next(rows, pieces[1]);
    assert.equal(codeOf(rows.run(append([user(), message('user', [part]), message('user', [part])])).reply), 'ok');
    assert.equal(codeOf(rows.run(compact([message('user', [part])])).reply), 'ok');
    const { seqs, versions } = readAttachment(rows, 'c', sha) ?? assert.fail();
    assert.deepEqual([seqs, versions], [[2, 3], [4]]);
  });

  it('are deleted after an hour without a message, when another one comes', () => {
    const rows = created();
    const [left, used, later] = [fileOf(2 * PIECE_BYTES, 1), fileOf(PIECE_BYTES, 2), fileOf(PIECE_BYTES, 3)];
    for (const piece of [...left.pieces, ...used.pieces]) next(rows, piece);
    rows.run(append([message('user', [used.part])]));
    next(rows, later.pieces[0], START + HOUR);
    assert.equal(piecesIn(rows), 4);
    next(rows, fileOf(PIECE_BYTES, 4).pieces[0], START + HOUR + 1);
    assert.deepEqual([readAttachment(rows, 'c', left.sha), piecesIn(rows)], [null, 3]);
    assert.notEqual(readAttachment(rows, 'c', used.sha), null);
  });

  it('may come again long after an erasure deleted them', () => {
    const rows = created();
    const { pieces, part, sha } = fileOf(5);
    next(rows, pieces[0]);
    rows.stored.delete(`attachment|c|${sha}`);
    assert.deepEqual(next(rows, pieces[0], START + HOUR + 1), [1, true]);
    assert.equal(codeOf(rows.run(append([message('user', [part])]), START + HOUR + 1).reply), 'ok');
  });

  it('know each message once, also after edits', () => {
    const rows = created();
    const { pieces, part, sha } = fileOf(5);
    next(rows, pieces[0]);
    rows.run(append([user(), message('user', [part, part]), message('user', [part])]));
    for (const seq of [1, 2]) rows.run({ type: 'edit', context: 'c', seq, idText: new Uint8Array(), message: message('user', [part]), ifVersion: -1, model: '', erase: false });
    assert.deepEqual(readAttachment(rows, 'c', sha)?.seqs, [1, 2, 3]);
  });
});

it('finds references in JSON text, and not where the backslash itself is escaped', () => {
  const sha = 'a'.repeat(64);
  const find = (value: unknown): string[] => findReferences(Buffer.from(JSON.stringify(value))).map((found) => found.sha);
  assert.deepEqual(find({ a: `x\n\\\u0001${sha}`, b: [`\u0001${sha}`, '\u0001', `\u0001${'g'.repeat(64)}`] }), [sha, sha]);
  assert.deepEqual(find(JSON.stringify(`\u0001${sha}`)), []);
  assert.equal(JSON.stringify(`\u0001${sha}`), `"${referenceText(sha)}"`);
});
