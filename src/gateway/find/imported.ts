/**
 * Lets an application go on with a chat that was imported. The gateway's fingerprints do not serve
 * for it: they depend on the caller's prefix, and are looked up only in the groups of their scope,
 * while an import may choose any id. So an import marks the chat under a scope of its own:
 *
 *   the flag       says that this application, user and session have imported chats
 *   fingerprints   of its answers, as in fingerprints.ts
 *
 * A request whose newest answer is unknown asks for the flag, and only then searches all groups.
 */
import { hash } from 'node:crypto';
import { stringFrom, type JsonObject } from '../../base/json.ts';
import type { ClientName } from '../../base/fair-queue.ts';
import { ROOT_FIELD, tenantOf } from '../../contexts/index.ts';
import { speakerNamed } from '../../messages/roles.ts';
import type { ItemMessage } from '../../providers/index.ts';
import type { ContextInfo, MarkHit } from '../../service/index.ts';
import { receiptOf } from '../end/receipt.ts';
import type { GatewayParts } from '../parts.ts';
import type { LogEnd } from '../plan/log-changes.ts';
import { HistoryHasher, indexKeysOf, type SentAnswer } from './fingerprints.ts';
import { nullIfGone, StoredConversation } from './stored-conversation.ts';

/**
 * Most messages read to mark a chat, since each batch of an import reads it again. A longer chat is
 * marked only by the texts of its answers.
 */
const READ = { messages: 1000, bytes: 16 * 1024 * 1024 };
const FLAG_CHARS = 22;
/**
 * A dummy question that is appended to a log, so that its last answer is not taken for a prefill.
 */
const NEXT_QUESTION: ItemMessage = { role: 'user', parts: [{ type: 'text', text: '?' }] };

/** Imported chats with one tenant, application, user and session. */
export class ImportedScope {
  readonly flag: string;
  readonly #scope: string;

  private constructor(scope: string) {
    this.#scope = scope;
    this.flag = hash('sha256', scope, 'base64url').slice(0, FLAG_CHARS);
  }

  /** Null without an application, and without a user or a session: such a chat could be anybody's. */
  static of(tenant: string, labels: JsonObject): ImportedScope | null {
    const [app, user, session] = ['app', 'user_id', 'session_id'].map((name) =>
      stringFrom(labels[name] ?? ''),
    );
    if (!app || !(user || session)) return null;
    return new ImportedScope(JSON.stringify(['imported', tenant, app, user, session]));
  }

  answersIn(messages: readonly ItemMessage[]): readonly SentAnswer[] {
    return new HistoryHasher(this.#scope, messages).answers;
  }

  /**
   * Looks up a request's fingerprints `keys`, and their equivalents in this scope. A hit on an
   * equivalent is returned under the request's own fingerprint.
   */
  async lookUp(
    keys: readonly string[],
    request: { readonly messages: readonly ItemMessage[]; readonly answers: readonly SentAnswer[] },
    find: (keys: readonly string[]) => Promise<MarkHit[]>,
  ): Promise<MarkHit[]> {
    const ownKeys = new Map<string, string>();
    for (const [i, imported] of this.answersIn(request.messages).entries()) {
      for (const kind of ['exact', 'answerOnly', 'beforeAnswer'] as const) {
        const own = request.answers[i]?.[kind];
        if (own && imported[kind] !== null) ownKeys.set(imported[kind], own);
      }
    }
    const hits = await find([...keys, ...ownKeys.keys()]);
    return hits.map((hit) => ({ ...hit, mark: ownKeys.get(hit.mark) ?? hit.mark }));
  }
}

interface Import {
  readonly context: string;
  /** The first message that the append has added. */
  readonly fromSeq: number;
  readonly client: ClientName;
  /**
   * Whether the importer may read all chats of the application. Anybody else could plant a chat
   * under a stranger's name, and read what her next request adds to it.
   */
  readonly isTrustedBy: (app: string) => boolean;
}

/**
 * Marks the answers that an append with `imported` has added. A failure is only logged, because the
 * append has succeeded.
 */
export async function markImported(
  parts: Pick<GatewayParts, 'store' | 'logger'>,
  { context, fromSeq, client, isTrustedBy }: Import,
): Promise<void> {
  const { store, logger } = parts;
  const mark = async () => {
    const conversation = new StoredConversation(parts, context, { client, request: READ });
    const info = await conversation.info();
    if (info === null || !isWholeChat(info)) return;
    const labels = { ...info.retained, ...info.metadata };
    const scope = ImportedScope.of(tenantOf(context), labels);
    if (scope === null || !isTrustedBy(stringFrom(labels['app']))) return;
    const answers = markedAnswers(scope, await conversation.log.end(READ.messages));
    const added = answers.filter(({ seq }) => seq >= fromSeq);
    // The flag goes first, because a context never evicts its first marks.
    if (fromSeq === 1) added.unshift({ seq: 0, marks: [scope.flag] });
    if (added.length > 0) await store.mark(context, added);
  };
  await mark()
    .catch(nullIfGone)
    .catch((error: unknown) => {
      const fields = { type: 'import_not_linked', context_id: context, err: error };
      logger.warn(fields, 'the next turn of an imported chat will begin a new conversation');
    });
}

/** Not a room, a branch of an import, or an exchange without its history (in-app.ts). */
function isWholeChat({ shared, metadata }: ContextInfo): boolean {
  const isDetached = ROOT_FIELD in metadata && 'continues' in metadata;
  return shared !== true && !isDetached && !('branch_of' in metadata);
}

/**
 * The answers to mark, oldest first. A program may begin all its chats with a welcome or with
 * examples, and its next chat must not rewind this one. So an answer is marked only if a question
 * precedes it, and if it is the last answer or has the gateway's receipt.
 */
function markedAnswers(scope: ImportedScope, { prompt, messages, isWhole }: LogEnd) {
  const log = [...prompt, ...messages];
  const question = log.findIndex(({ role }) => speakerNamed(role) === 'user');
  const answers = scope.answersIn([...log, NEXT_QUESTION]).flatMap((answer, i) => {
    const last = log[answer.end - 1];
    if (last === undefined || question === -1 || answer.end <= question) return [];
    if (i > 0 && receiptOf(last) === undefined) return [];
    const marks = isWhole ? indexKeysOf(answer) : [answer.answerOnly].filter((key) => key !== null);
    return [{ seq: last.seq, marks }];
  });
  return answers.toReversed();
}
