/**
 * Link from a context to the settings of its application. It is stored outside the metadata,
 * because a client may replace the metadata.
 */
import { BOOL, record, STRING, type ValueOf } from '../../../base/codec.ts';

export const APP_LINK = record({
  name: STRING,
  /**
   * Whether the context inherits the application's TTL. False once a client has set a TTL on it.
   */
  followsTtl: BOOL,
  followsPolicy: BOOL,
  /** At the last call, the application had a model server of its own. */
  hasUpstream: BOOL,
});
export interface AppLink extends ValueOf<typeof APP_LINK> {}

/**
 * The link after a client's change of settings. A setting that the change names is no longer
 * inherited from the application, even if its value is the same.
 */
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
