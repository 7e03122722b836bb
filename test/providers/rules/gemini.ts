/** Rules of Gemini's generateContent. Types are those of google-genai, pages at ai.google.dev. */
import { assertShape, check, fields, isSet, list, matching, shape, string } from './json.ts';
import type { Fields, Request } from './json.ts';

const CONTENT = shape('role parts');
// Part: one of these, and what may stand beside it.
const DATA =
  'text inlineData fileData functionCall functionResponse executableCode codeExecutionResult toolCall toolResponse'.split(
    ' ',
  );
const PART = shape(
  `${DATA.join('? ')}? thought? thoughtSignature? videoMetadata? mediaResolution?`,
);
const INNER: Readonly<Record<string, ReturnType<typeof shape>>> = {
  inlineData: shape('mimeType data displayName?'),
  fileData: shape('fileUri mimeType? displayName?'),
  functionCall: shape('name id? args?'),
  functionResponse: shape('name response id? parts? scheduling? willContinue?'),
};
// FunctionDeclaration.name.
const NAME = /^[a-zA-Z_][\w.:-]{0,127}$/;
// Page file-input-methods.
const FILE_TYPE = /^(image\/(png|jpeg|webp|hei[cf])|(audio|video|text)\/.+|application\/pdf)$/;

export function assertGemini({ system, messages }: Request): void {
  if (system !== undefined) {
    for (const part of list(fields(system, 'systemInstruction')['parts'], 'its parts'))
      matching(part['text'], /./s, 'a system text');
  }
  let calls: readonly Fields[] = [];
  let before = '';
  const continuing = new Set<string>();
  for (const content of messages) {
    assertShape(content, CONTENT);
    const role = matching(content['role'], /^(user|model)$/, 'role');
    const parts = list(content['parts'], 'parts');
    parts.forEach(assertPart);
    // Reported: "function call turn comes immediately after a user turn or after a function response turn".
    check(role === 'user' || before === 'user', 'the model follows the user', content);
    const responses = parts.flatMap(({ functionResponse: given }) =>
      isSet(given) ? [fields(given, 'functionResponse')] : [],
    );
    // FunctionResponse.willContinue: more responses to the call follow.
    const isLater =
      calls.length === 0 &&
      responses.length === parts.length &&
      responses.every((response) => continuing.has(headOf(response)));
    if (!isLater) assertResponses(calls, role === 'user' ? parts : []);
    for (const response of responses)
      if (response['willContinue'] === true) continuing.add(headOf(response));
    calls = parts.filter((part) => isSet(part['functionCall']));
    check(calls.length === 0 || role === 'model', "calls are the model's", content);
    check(
      role === 'user' || !parts.some((part) => 'functionResponse' in part),
      "responses are the user's",
    );
    // Page thought-signatures. Precaution: it checks only the current turn.
    if (calls[0] !== undefined)
      matching(calls[0]['thoughtSignature'], /./, 'the signature of a first call');
    before = role;
  }
  assertResponses(calls, []);
}

function headOf({ id, name }: Fields): string {
  return JSON.stringify([id, name]);
}

function assertPart(part: Fields): void {
  assertShape(part, PART);
  const given = DATA.filter((name) => name in part);
  const isSigned = isSet(part['thoughtSignature']);
  check(
    given.length === 1 || (given.length === 0 && isSigned),
    'a part has one kind of data',
    part,
  );
  // Reported: "must have a text parameter".
  if ('text' in part) check(string(part['text'], 'text') !== '' || isSigned, 'a text is not empty');
  const [name = ''] = given;
  const inner = INNER[name];
  if (inner === undefined) return;
  const data = fields(part[name], name);
  assertShape(data, inner);
  if (name.startsWith('function')) matching(data['name'], NAME, 'the name of a function');
  if (name === 'functionCall') fields(data['args'] ?? {}, 'args');
  if (name === 'functionResponse') fields(data['response'], 'response');
  if (name === 'inlineData') matching(data['mimeType'], FILE_TYPE, 'the type of a file');
}

/** Reported: "the number of function response parts is equal to the number of function call parts". */
function assertResponses(calls: readonly Fields[], parts: readonly Fields[]): void {
  const responses = parts.filter((part) => isSet(part['functionResponse']));
  const heads = (of: readonly Fields[], name: string): string =>
    JSON.stringify(
      of.map((part) => fields(part[name], name)).map((one) => [one['id'], one['name']]),
    );
  check(
    heads(calls, 'functionCall') === heads(responses, 'functionResponse'),
    'each call has its response next, in order',
    responses,
  );
  // Precaution.
  check(
    responses.length === 0 || responses.length === parts.length,
    'responses stand alone',
    parts,
  );
}
