/** Frames: what goes in comes out, and no bytes whatsoever make decoding throw or read outside them. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import * as fc from 'fast-check';
import '../support/seed.ts';
import { HeartbeatReceiver, HeartbeatSender, isPlain } from '../../raft/heartbeats.ts';
import type { Entry, Message } from '../../raft/types.ts';
import { EntryType, MessageType } from '../../raft/types.ts';
import type { Frame, ListName } from '../../raft/wire.ts';
import { decodeFrame, FRAME_VERSION, FrameWriter, LIST_SLOTS, ListStream } from '../../raft/wire.ts';

const BASE: Message = {
  type: MessageType.append, to: 1, from: 2, term: 3, index: 0, logTerm: 0, commit: 0, entries: [], reject: false, rejectHint: 0, context: 0,
};

function bytes(...values: number[]): Uint8Array {
  return Uint8Array.from(values);
}

function decoded(bytes: Uint8Array): Frame {
  const frame = decodeFrame(bytes);
  assert.ok(typeof frame !== 'string', String(frame));
  return frame;
}

function roundTrip(fill: (frame: FrameWriter) => void): Frame {
  const writer = new FrameWriter(8);
  fill(writer);
  return decoded(writer.finish());
}

/** Values without views into frames, so that they compare by content. */
function plain(message: Message): object {
  return { ...message, entries: message.entries.map((entry) => ({ ...entry, data: [...entry.data] })) };
}

const number = fc.oneof(fc.nat(300), fc.maxSafeNat());
const arbitraryMessage: fc.Arbitrary<Message> = fc
  .record({
    type: fc.constantFrom(...Object.values(MessageType)), to: number, from: number, term: number, index: fc.nat(1e9), logTerm: number,
    commit: number, reject: fc.boolean(), rejectHint: number, context: number,
    entries: fc.array(fc.record({ term: number, type: fc.constantFrom(...Object.values(EntryType)), data: fc.uint8Array({ maxLength: 40 }) }), { maxLength: 5 }),
  })
  .map((fields) => ({ ...fields, entries: fields.entries.map((entry, i): Entry => ({ ...entry, index: fields.index + 1 + i })) }));

/** One frame that uses every section. */
function fullFrame(): Uint8Array {
  const writer = new FrameWriter();
  const name: ListName = { stream: ListStream.response, slot: 3, session: 2 ** 31, epoch: 7 };
  writer.message(5, { ...BASE, index: 8, logTerm: 2, commit: 300, entries: [{ term: 2, index: 9, type: EntryType.normal, data: bytes(1, 2, 3) }, { term: 3, index: 10, type: EntryType.confChange, data: bytes() }] });
  writer.list(name, [1, 2, 3, 4, 5, 256, 2 ** 40, 3, 4, 5]);
  writer.listUse(name);
  writer.listAck(name);
  writer.listNeed({ ...name, stream: ListStream.heartbeat });
  writer.message(6, { ...BASE, type: MessageType.appendResponse, reject: true, rejectHint: 12, index: 20 });
  return writer.finish();
}

describe('frames', () => {
  it('of one writer equal those of new writers, and stay so while it goes on', async () => {
    const encode = (writer: FrameWriter, messages: Message[]): Uint8Array => {
      for (const message of messages) writer.message(5, message);
      return writer.finish();
    };
    await fc.assert(
      fc.property(fc.array(fc.array(arbitraryMessage, { maxLength: 4 })), (frames) => {
        const writer = new FrameWriter(512);
        assert.deepEqual(frames.map((messages) => encode(writer, messages)), frames.map((messages) => encode(new FrameWriter(), messages)));
      }),
    );
  });

  it('carry every kind of message', () => {
    for (const type of Object.values(MessageType)) {
      const message = { ...BASE, type, index: 9, logTerm: 2, commit: 4, reject: true, rejectHint: 5, context: 6 };
      const frame = roundTrip((frame) => frame.message(77, message));
      assert.deepEqual(frame.messages, [{ group: 77, message }]);
    }
  });

  it('carry numbers up to 2^53 - 1, and an index of -1', () => {
    for (const value of [0, 1, 127, 128, 16_383, 16_384, 2 ** 31 - 1, 2 ** 31, 2 ** 32, 2 ** 49 - 1, 2 ** 49, Number.MAX_SAFE_INTEGER]) {
      const message = { ...BASE, term: value, index: value, commit: value, logTerm: value, rejectHint: value, context: value };
      assert.deepEqual(roundTrip((frame) => frame.message(value, message)).messages, [{ group: value, message }]);
    }
    assert.equal(roundTrip((frame) => frame.message(1, { ...BASE, index: -1 })).messages[0]?.message.index, -1);
  });

  it('refuse invalid numbers and entries with a gap', () => {
    const writer = new FrameWriter();
    assert.throws(() => writer.message(1, { ...BASE, term: 1.5 }), RangeError);
    assert.throws(() => writer.message(1, { ...BASE, term: 2 ** 53 }), RangeError);
    assert.throws(() => writer.message(-1, BASE), RangeError);
    const gap = [{ term: 1, index: 3, type: EntryType.normal, data: bytes(1) }];
    assert.throws(() => writer.message(1, { ...BASE, index: 1, entries: gap }), RangeError);
  });

  it('encode and decode any sequence of messages', async () => {
    await fc.assert(
      fc.property(fc.array(fc.tuple(number, arbitraryMessage), { minLength: 1, maxLength: 6 }), (sent) => {
        const frame = roundTrip((frame) => sent.forEach(([group, message]) => frame.message(group, message)));
        assert.deepEqual(frame.messages.map(({ group, message }) => [group, plain(message)]), sent.map(([group, message]) => [group, plain(message)]));
      }),
    );
  });

  it('decode entries as views of the received bytes', () => {
    const frame = fullFrame();
    const data = decoded(frame).messages[0]?.message.entries[0]?.data;
    assert.equal(data?.buffer, frame.buffer);
    assert.deepEqual([...(data ?? [])], [1, 2, 3]);
  });

  it('truncated anywhere are an error or a shorter frame, never a throw', () => {
    const frame = fullFrame();
    let wholeSections = 0;
    for (let length = 0; length < frame.length; length++) {
      // A copy of exactly this length: nothing lies behind it that could be read by mistake.
      if (typeof decodeFrame(frame.slice(0, length)) !== 'string') wholeSections += 1;
    }
    // The bare version, and the ends of all sections but the last.
    assert.equal(wholeSections, 6);
    decoded(frame);
  });

  it('with any byte changed never throw', () => {
    const frame = fullFrame();
    for (let at = 0; at < frame.length; at++) {
      for (const value of [0, 1, 0x7f, 0x80, 0xff]) {
        const damaged = frame.slice();
        damaged[at] = value;
        decodeFrame(damaged);
      }
    }
  });

  it('of random bytes never throw', async () => {
    await fc.assert(fc.property(fc.uint8Array({ maxLength: 200 }), (tail) => void decodeFrame(Uint8Array.from([FRAME_VERSION, ...tail]))), { numRuns: 2000 });
  });

  it('of another version, with unknown parts or impossible counts are refused', () => {
    const refused: readonly (readonly [string, Uint8Array])[] = [
      ['empty', bytes()],
      ['version', bytes(FRAME_VERSION + 1)],
      ['section', bytes(FRAME_VERSION, 99)],
      ['message type', bytes(FRAME_VERSION, 1, 1, 99, 0, 1, 1, 1)],
      ['entry count', bytes(FRAME_VERSION, 1, 1, 0, 32, 1, 1, 1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x0f)],
      ['list count', bytes(FRAME_VERSION, 2, 0, 0, 1, 1, 0xff, 0xff, 0xff, 0xff, 0x0f)],
      ['list slot', bytes(FRAME_VERSION, 3, 0, LIST_SLOTS, 1, 1)],
      ['list stream', bytes(FRAME_VERSION, 3, 2, 0, 1, 1)],
      ['number beyond 2^53', bytes(FRAME_VERSION, 3, 0, 0, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f, 1)],
      ['number without end', bytes(FRAME_VERSION, 3, 0, 0, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 1)],
    ];
    for (const [what, frame] of refused) assert.equal(typeof decodeFrame(frame), 'string', what);
  });
});

describe('heartbeat lists', () => {
  const heartbeat: Message = { ...BASE, type: MessageType.heartbeat, commit: 9 };

  /** Sends what the sender gathered to the receiver and back; returns the heartbeats it stood for, or undefined. */
  function exchange(sender: HeartbeatSender, receiver: HeartbeatReceiver, slot: number, delivered: { ack: boolean }): { stepped: number | undefined; bytes: number } {
    const writer = new FrameWriter();
    sender.flush(writer, slot);
    const size = writer.size;
    const frame = decoded(writer.finish());
    const [list] = frame.lists;
    if (list !== undefined) {
      const held = receiver.store(list.name, list.items);
      if (delivered.ack) sender.setAcknowledged(list.name, true);
      return { stepped: held.length, bytes: size };
    }
    const [name] = frame.listUses;
    assert.ok(name !== undefined);
    const held = receiver.get(name);
    if (held === undefined) sender.setAcknowledged(name, false);
    return { stepped: held?.length, bytes: size };
  }

  function gather(sender: HeartbeatSender, groups: number, term = 3): void {
    for (let group = 0; group < groups; group++) sender.add(group, { ...heartbeat, term });
  }

  it('stand for exactly the added messages', () => {
    const sender = new HeartbeatSender(ListStream.heartbeat, 1);
    const receiver = new HeartbeatReceiver();
    for (const round of [0, 1]) {
      sender.add(4, heartbeat);
      const writer = new FrameWriter();
      sender.flush(writer, 0);
      const frame = decoded(writer.finish());
      const [list] = frame.lists;
      const [use] = frame.listUses;
      const held = list !== undefined ? receiver.store(list.name, list.items) : use !== undefined ? receiver.get(use) : undefined;
      assert.deepEqual(held, [{ group: 4, message: heartbeat }]);
      assert.equal(frame.listUses.length, round, 'the first time in full, then by name');
      if (list !== undefined) sender.setAcknowledged(list.name, true);
    }
  });

  it('are sent by name only once acknowledged, and in full after any change', () => {
    const sender = new HeartbeatSender(ListStream.heartbeat, 1);
    const receiver = new HeartbeatReceiver();
    gather(sender, 85);
    assert.ok(exchange(sender, receiver, 0, { ack: false }).bytes > 400);
    gather(sender, 85);
    assert.ok(exchange(sender, receiver, 0, { ack: true }).bytes > 400, 'not acknowledged: in full again');
    gather(sender, 85);
    const named = exchange(sender, receiver, 0, { ack: true });
    assert.ok(named.bytes < 20);
    assert.equal(named.stepped, 85);
    gather(sender, 85, 4);
    assert.ok(exchange(sender, receiver, 0, { ack: true }).bytes > 400);
  });

  it('of different slots do not replace each other', () => {
    const sender = new HeartbeatSender(ListStream.heartbeat, 1);
    const receiver = new HeartbeatReceiver();
    for (const round of [0, 1, 2]) {
      gather(sender, 40);
      const even = exchange(sender, receiver, 0, { ack: true });
      gather(sender, 50);
      const odd = exchange(sender, receiver, 1, { ack: true });
      if (round > 0) assert.deepEqual([even.stepped, odd.stepped, even.bytes < 20, odd.bytes < 20], [40, 50, true, true]);
    }
  });

  it('that the receiver lost are requested and sent in full', () => {
    const sender = new HeartbeatSender(ListStream.response, 1);
    const receiver = new HeartbeatReceiver();
    gather(sender, 10);
    exchange(sender, receiver, 0, { ack: true });
    receiver.reset();
    gather(sender, 10);
    assert.equal(exchange(sender, receiver, 0, { ack: true }).stepped, undefined);
    gather(sender, 10);
    assert.equal(exchange(sender, receiver, 0, { ack: true }).stepped, 10);
  });

  it('of another session are not used', () => {
    const before = new HeartbeatSender(ListStream.heartbeat, 1);
    const after = new HeartbeatSender(ListStream.heartbeat, 2);
    const receiver = new HeartbeatReceiver();
    gather(before, 10);
    exchange(before, receiver, 0, { ack: true });
    gather(after, 10, 9);
    exchange(after, new HeartbeatReceiver(), 0, { ack: true });
    gather(after, 10, 9);
    // The receiver holds epoch 1 of the other session: the name must not match it.
    assert.equal(exchange(after, receiver, 0, { ack: true }).stepped, undefined);
  });

  it('contain plain heartbeats only', () => {
    assert.ok(isPlain(heartbeat));
    assert.ok(isPlain({ ...heartbeat, type: MessageType.heartbeatResponse }));
    assert.ok(!isPlain({ ...heartbeat, context: 1 }));
    assert.ok(!isPlain({ ...heartbeat, index: 1 }));
    assert.ok(!isPlain({ ...heartbeat, reject: true }));
    assert.ok(!isPlain(BASE));
  });
});
