/** Sessions of Google's Agent Development Kit, with fields in either spelling. */
import { scalarsOf } from './conversations.ts';
import { Fields, idOf, isFilled, listIn, objectIn } from './fields.ts';
import { at, type Entry, type Format, type Reading } from './format.ts';
import { readMessage } from './messages.ts';

export const ADK: Format = {
  name: 'Google ADK',
  recognises: (record) => Array.isArray(record['events']) && new Fields(record).has('appname'),
  read({ id, events, ...rest }, reading) {
    /** For each invocation, the node before its first event. */
    const before = new Map<unknown, string | null>();
    const entries = listIn(events).map((event, index): Entry => {
      const fields = new Fields(objectIn(event));
      const invocation = fields.get('invocationid');
      if (!before.has(invocation)) before.set(invocation, index === 0 ? null : String(index - 1));
      const rewound = new Fields(objectIn(fields.get('actions'))).get('rewindbeforeinvocationid');
      const entry = at(`event ${index + 1}`, () => readEvent(fields, reading));
      const parent = rewound === undefined ? undefined : before.get(rewound);
      return { ...entry, node: String(index), parent };
    });
    return { id: idOf(id), arrangement: 'log', entries, settings: scalarsOf(rest, reading) };
  },
};

/** Without a message if the event only changes the state, or is a chunk of a later one. */
function readEvent(event: Fields, reading: Reading): Entry {
  const { role, parts } = objectIn(event.get('content'));
  if (!isFilled(parts) || event.get('partial') === true) return { message: null };
  const author = event.get('author');
  const message = {
    id: event.get('id'),
    role: role ?? (author === 'user' ? 'user' : 'model'),
    parts,
    timestamp: event.get('timestamp'),
    metadata: { author },
    usage_metadata: event.get('usagemetadata'),
    model_version: event.get('modelversion'),
  };
  return readMessage(message, reading)[0] ?? { message: null };
}
