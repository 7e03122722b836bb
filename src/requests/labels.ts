/** The labels of a call, by which a team compares its experiments. */
import { asObject } from '../base/json.ts';
import { invalid, shorten } from '../base/validation.ts';

export const LABELS_MAX = 16;
export const LABEL_NAME_CHARS_MAX = 64;
export const LABEL_CHARS_MAX = 512;
const HEADER = 'Fastpaca-Labels';

export type Labels = Readonly<Record<string, string>>;

/**
 * A call's labels: those of the header, then the fields of the request's `metadata` that are within
 * the limits. Only a bad header throws ApiError, because the metadata is meant for the provider.
 * Credentials among them are replaced when they are stored (encode.ts).
 */
export function labelsOf(header: string, metadata: unknown): Labels {
  const labels = labelsIn(header);
  for (const [name, value] of Object.entries(asObject(metadata))) {
    const isPlain = ['string', 'number', 'boolean'].includes(typeof value);
    // `user_id` is no label: Anthropic's API names the person there.
    if (!isPlain || name === 'user_id' || labels.has(name)) continue;
    if (labels.size < LABELS_MAX && fits(name, String(value))) labels.set(name, String(value));
  }
  return Object.fromEntries(labels);
}

function labelsIn(header: string): Map<string, string> {
  const labels = new Map<string, string>();
  for (const item of header.split(',').filter((each) => each.trim() !== '')) {
    const [, name = '', value = ''] = /^([^=]*)=(.*)$/s.exec(item)?.map((s) => s.trim()) ?? [];
    if (name === '') throw refusal(`has ${JSON.stringify(shorten(item.trim()))}`);
    if (labels.has(name)) throw refusal(`has ${JSON.stringify(shorten(name))} twice`);
    if (!fits(name, value) || labels.size === LABELS_MAX) {
      const limits = `${LABELS_MAX} labels, with names of ${LABEL_NAME_CHARS_MAX} characters and values of ${LABEL_CHARS_MAX}`;
      throw invalid(HEADER, `${HEADER} may have at most ${limits}.`);
    }
    labels.set(name, value);
  }
  return labels;
}

function fits(name: string, value: string): boolean {
  return name.length <= LABEL_NAME_CHARS_MAX && value.length <= LABEL_CHARS_MAX;
}

function refusal(fault: string): Error {
  return invalid(HEADER, `${HEADER} ${fault}. Write it as: prompt=v2, arm=b`);
}
