/** The table of the list of conversations. */
import type { ContextEntry, Message } from 'client/types.ts';
import { html } from 'htm/preact';
import { counted } from '../../src/base/amounts.ts';
import { withoutPreambles } from '../../src/base/parts/preambles.ts';
import { speakerNamed } from '../../src/base/roles.ts';
import { call, contextPath } from '../api.ts';
import { costText, failureText } from '../costs/bill.ts';
import { linkTo } from '../route.ts';
import { numberOf, table, Time, useLoaded, type Column, type Html } from '../ui.ts';
import { linkToMetadata, metadataText, titleOf } from './context-facts.ts';
import { previewOf } from './previews.ts';
import { parentOf, sessionsOf } from './sessions.ts';
import { isPacked, questionIn } from './thread.ts';

/** Messages among which the first question is looked for, as in a preview. */
const SEARCHED = 16;
const TAGS_MAX = 4;
/** Fields that come first, with their labels. */
const OWNERS = { app: 'app', user_id: 'user' };
const SHOWN_ELSEWHERE = ['title', 'session_id', 'parent_session_id', ...Object.keys(OWNERS)];
/** Characters of a session's id that are shown: the last ones, because many ids begin with a time. */
const SESSION_CHARS = 8;

export interface Row extends ContextEntry {
  /** Its title, or else its first question; '' if it has neither. */
  readonly name: string;
}

interface Line extends Row {
  readonly session: string | null;
  /** It stands below the task of its session. */
  readonly isPart: boolean;
}

export async function rowOf(context: ContextEntry): Promise<Row> {
  const parts = context.preview?.first?.parts ?? [];
  const question = isPacked(parts) ? await questionIn(parts).catch(() => []) : parts;
  return { ...context, name: titleOf(context) || previewOf(question) };
}

export function rowTable(rows: readonly Row[]): Html {
  const lines = sessionsOf(rows).flatMap(({ id, rows: own }) =>
    own.map((row, index): Line => ({ ...row, session: id, isPart: index > 0 })),
  );
  const hasCalls = rows.some(({ preview }) => preview?.calls !== undefined);
  return table([...NAMES, ...(hasCalls ? CALLS : []), ...SIZES], lines, { class: 'talks' });
}

const NAMES: readonly Column<Line>[] = [
  {
    title: 'Conversation',
    kind: 'name',
    cell: (line) => html`<${Name} key=${line.id} line=${line} />`,
  },
  { title: 'Metadata', cell: tags },
];
const CALLS: readonly Column<Line>[] = [
  { title: 'Model', cell: ({ preview }) => preview?.calls?.last.model },
  {
    title: 'Cost',
    kind: 'number',
    cell: ({ preview }) => preview?.calls && costText(preview.calls.total),
  },
];
const SIZES: readonly Column<Line>[] = [
  {
    title: 'Messages',
    kind: 'number',
    // The log of a thread has checkpoints.
    cell: (row) => (isPacked(row.preview?.first?.parts) ? '–' : numberOf(row.message_count)),
  },
  { title: 'Window', kind: 'number', cell: (row) => counted(row.used_tokens, 'token') },
  {
    title: 'Last active',
    kind: 'number',
    cell: (row) => html`<${Time} at=${row.last_message_at ?? row.updated_at} />`,
  },
];

function Name({ line }: { readonly line: Line }): Html {
  const { id, status, preview, isPart } = line;
  const isArchived = line.name === '' && line.trimmed_seq > 0;
  // Without the archive, the row shows its id.
  const archived = useLoaded(
    async (signal) => (isArchived ? archivedQuestion(id, signal) : ''),
    [isArchived],
  );
  const name = line.name || archived.data;
  const failure = preview?.calls && failureText(preview.calls.last);
  return html`<div class=${isPart ? 'below' : null}>
    <a href=${linkTo(['conversations', id])} dir="auto">${name || id}</a>
    ${failure && html`<p class="bad">The last call ${failure}</p>`}
    <p class="quiet">
      ${status === 'tombstoned' ? html`<span class="warn">deleted</span> ` : null}
      ${parentOf(line) === null ? null : html`<strong>subagent</strong> `}
      ${name && html`<code>${id}</code> `}${newestOf(line)}
    </p>
  </div>`;
}

function newestOf({ preview, message_count: count }: Row): string {
  if (isPacked(preview?.first?.parts)) return 'LangGraph thread';
  if (preview?.last) return `${preview.last.role}: ${previewOf(preview.last.parts)}`;
  return count === 0 ? 'No messages' : '';
}

async function archivedQuestion(id: string, signal: AbortSignal): Promise<string> {
  const query = { to_seq: SEARCHED, attachments: 'links' };
  const page = await call<{ messages: Message[] }>(`${contextPath(id)}/messages`, {
    query,
    signal,
  });
  const questions = page.messages.filter(({ role }) => speakerNamed(role) === 'user');
  const texts = questions.map(({ parts }) => previewOf(withoutPreambles(parts)));
  return texts.find((text) => text !== '') ?? '';
}

function tags({ metadata, session, isPart }: Line): Html {
  const tag = (label: string, text: string, link: string | undefined): Html =>
    html`<a href=${link}><span class="quiet">${label}</span> ${text}</a>`;
  const field = (name: string, label = name): Html =>
    tag(label, metadataText(metadata[name]), linkToMetadata(name, metadata[name]));
  const others = Object.keys(metadata).filter((name) => !SHOWN_ELSEWHERE.includes(name));
  const owners = [
    ...Object.entries(OWNERS).flatMap(([name, label]) =>
      name in metadata ? field(name, label) : [],
    ),
    session && tag('session', shortened(session), linkToMetadata('session_id', session)),
  ];
  return html`<span class="tags">
    ${isPart ? null : owners}${others.slice(0, TAGS_MAX).map((name) => field(name))}
  </span>`;
}

function shortened(id: string): string {
  return id.length > 2 * SESSION_CHARS ? `…${id.slice(-SESSION_CHARS)}` : id;
}
