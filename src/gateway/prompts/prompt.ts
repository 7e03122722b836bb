/** The messages that the model gets in one turn. They are put into the request's body. */
import type { PromptFacts } from '../end/receipt.ts';

/** All methods throw ApiError. */
export interface Prompt {
  /** Of the window; null unless the model gets the context's window as it is. */
  readonly version: number | null;
  /** An estimate that is not far below the tokens that the model gets. */
  readonly countedTokens: number;
  /** Before the first attempt. */
  prepare(): Promise<void>;
  /** Of the last attempt. An estimate that is good only for comparing attempts. */
  usedTokens(): Promise<number>;
  /** Leaves at most this share of them. False if they cannot be fewer. */
  shorten(usedTokens: number, share: number): Promise<boolean>;
  /** Leaves out their thinking, which the model has refused. False if that is no remedy. */
  dropThinking(): Promise<boolean>;
  /** The model has refused or truncated the last attempt because of its own size. */
  noteTooLong(): void;
  /** For the answer's receipt. */
  facts(): PromptFacts;
}
