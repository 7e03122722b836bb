/** The node, as far as it settles losses. Its methods throw if this node cannot commit their commands. */
import type {
  ColdHeader,
  ContextHeader,
  LostPart,
  Remains,
} from '../../src/contexts/records/index.ts';

export interface LossKeeper {
  /** A loss of nothing removes the mark. `header`: for which the loss was found. */
  mark(context: string, header: ContextHeader, lost: LostPart): Promise<void>;
  /** False if the remains make no context. */
  salvage(context: string, header: ColdHeader, remains: Remains): Promise<boolean>;
}
