/** Validation of the request headers that an operator may have passed on to the upstream. */

/** Narrower than HTTP's token, so that a wildcard or a quote is reported and not taken literally. */
const NAME = /^[a-z0-9][a-z0-9._-]*$/;

/** Clients put their key for the store, or for a proxy in front of it, into these. */
const CREDENTIALS = [
  'api-key',
  'authorization',
  'cookie',
  'proxy-authorization',
  'sec-websocket-protocol',
  'x-api-key',
];

/** These describe one connection, or a body that the node encodes again. */
const CONNECTION = [
  'accept-encoding',
  'connection',
  'content-encoding',
  'content-length',
  'content-type',
  'expect',
  'host',
  'keep-alive',
  'proxy-connection',
  'te',
  'trailer',
  'transfer-encoding',
  'upgrade',
];

/** The first problem of a list of lower-case names; null if it has none. */
export function headerListProblem(names: readonly string[]): string | null {
  for (const [index, name] of names.entries()) {
    // The entry is not quoted, because `name: value` may have a secret.
    if (!NAME.test(name)) {
      return `entry ${index + 1} is not the name of a header; write names without values, such as x-team,x-project`;
    }
    if (CREDENTIALS.includes(name)) {
      return `it names ${name}, which can carry a credential for the store; remove it, and set FASTPACA_UPSTREAM_KEY or FASTPACA_ANTHROPIC_KEY if the upstream needs a key`;
    }
    if (CONNECTION.includes(name)) {
      return `it names ${name}, which the node sets for its own connection to the upstream; remove it`;
    }
  }
  return null;
}
