/** The result of comparing a question's vector with those of a scope, as the edge passes it down. */

/** Why a recall went by words alone, although the node has an embedding model. */
const WITHOUT_MEANING = {
  noQuestion: 'The question has no words.',
  ownUpstream: 'An application with its own upstream sends no text to the embedding model.',
  foreignCaller: 'The credential may not read the context that `current` names.',
  noVectors: 'No message in this scope has a vector yet.',
  model: 'The embedding model failed, or took over a second.',
  archive: 'Postgres failed, took over a second, or lacks pgvector.',
  unfinished: 'The search did not finish.',
} as const;

/** A piece of a message that is among the nearest to the question. */
export interface NearPiece {
  readonly seq: number;
  /** Of the text that was embedded. The piece counts only while the message has that text. */
  readonly hash: number;
  /** Standard deviations above the mean similarity. */
  readonly nearness: number;
}

/** The fields of an answer. */
export type MeaningFields =
  | { readonly meaning: true }
  | { readonly meaning: false; readonly meaning_reason: string };

export interface Meaning<Piece = NearPiece> {
  readonly near: readonly Piece[];
  readonly fields: MeaningFields;
}

export interface TurnMeaning extends Meaning {
  /** `turnNameOf` a RecallNeed. Null: of any turn. */
  readonly turn: string | null;
}

export function withoutMeaning(reason: keyof typeof WITHOUT_MEANING): Meaning<never> {
  return { near: [], fields: { meaning: false, meaning_reason: WITHOUT_MEANING[reason] } };
}
