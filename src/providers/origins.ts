/**
 * Follows which parts of a window still stand together as they were stored. OpenAI refuses reasoning without the item that it led
 * to, and that item's id without the reasoning. A cut, a removal or skip_parts can separate the two.
 */
import type { Speaker } from '../messages/roles.ts';
import {
  isReasoning,
  tagsOf,
  wasEdited,
  type MessageRow,
  type PartInfo,
} from '../contexts/index.ts';
import { encryptedOf } from './content.ts';
import type { Origin } from './conversation.ts';
import type { MessagePart } from './stored-parts.ts';

export class Origins {
  #seq = 0;
  #number = 0;
  #run = 0;
  #isDetached = false;
  #followsReasoning = false;

  /** Returns whether the message directly follows the one before. `seq` is 0 in a replacement. */
  beginMessage(seq: number, first: PartInfo | undefined): boolean {
    const isNext =
      (seq === 0 || (seq === this.#seq + 1 && (seq > 1 || this.#number === 0))) &&
      !tagsOf(first?.kind ?? '').followsGap;
    this.#seq = seq;
    if (!isNext) this.skip();
    return isNext;
  }

  /** Something that was stored here is not shown. It may have been reasoning. */
  skip(): void {
    this.#run += 1;
    this.#isDetached = true;
  }

  next(part: MessagePart, speaker: Speaker, row: MessageRow): Origin {
    // An edit or a replacement may have dropped reasoning, except between a reasoning item and the next part.
    const isRewritten =
      (wasEdited(row) || this.#seq === 0) && !(this.#followsReasoning && speaker === 'assistant');
    this.#followsReasoning = isReasoning(part.kind);
    if (this.#followsReasoning) this.#isDetached = encryptedOf(part) === '';
    else if (isRewritten) this.#isDetached = true;
    else if (speaker !== 'assistant') this.#isDetached = false;
    this.#number += 1;
    return {
      seq: this.#seq,
      index: part.index,
      kind: part.kind,
      number: this.#number,
      run: this.#run,
      isDetached: this.#isDetached,
    };
  }
}
