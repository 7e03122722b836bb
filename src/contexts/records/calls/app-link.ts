/**
 * Link of a context to the settings of its application. It is apart from the metadata, which a
 * client may replace.
 */
import { BOOL, record, STRING, type ValueOf } from '../../../base/codec.ts';

export const APP_LINK = record({
  name: STRING,
  /** False once somebody has set the context's own. */
  followsTtl: BOOL,
  followsPolicy: BOOL,
  /** At the last call, the application had a model server of its own. */
  hasUpstream: BOOL,
});
export interface AppLink extends ValueOf<typeof APP_LINK> {}

/** A setting that a client's change names becomes the context's own, even with the same value. */
export function linkAfter(
  link: AppLink,
  change: { readonly ttlSeconds?: number; readonly policy?: object },
): AppLink {
  return {
    ...link,
    followsTtl: link.followsTtl && change.ttlSeconds === undefined,
    followsPolicy: link.followsPolicy && change.policy === undefined,
  };
}
