/** A form with files for a model, such as audio to transcribe. It goes to the upstream as it came. */
import { MIMEType } from 'node:util';
import type { JsonObject } from '../base/json.ts';
import { invalid } from '../base/validation.ts';
import type { ModelBody, ModelRequestOptions } from './model-request.ts';

/** The model's name is looked for in so many parts, and in so many bytes of each. */
const PARTS_MAX = 100;
const PART_BYTES_MAX = 1024;
const NAMES_MODEL = /^content-disposition: *form-data; *name=(?:"model"|model) *$/im;

export class ModelUpload implements ModelBody {
  readonly type: string;
  /** Only `model`. */
  readonly fields: JsonObject;
  readonly #options: ModelRequestOptions;
  #bytes: Buffer | null;

  /** Throws ApiError unless `type` has a boundary. */
  constructor(bytes: Buffer, type: string, options: ModelRequestOptions) {
    const boundary = new MIMEType(type).params.get('boundary');
    if (!boundary) {
      throw invalid('Content-Type', 'Content-Type: multipart/form-data needs its boundary.');
    }
    this.type = type;
    this.fields = { model: modelIn(bytes, `--${boundary}\r\n`) };
    this.#options = options;
    this.#bytes = bytes;
  }

  get isWhole(): boolean {
    return this.#bytes !== null;
  }

  pieces(): Buffer[] {
    return this.#bytes === null ? [] : [this.#bytes];
  }

  shrink(): void {
    this.#bytes = null;
    this.#options.onShrink(0);
  }
}

/** A parser of forms would copy every file. */
function modelIn(bytes: Buffer, delimiter: string): string | undefined {
  let start = bytes.indexOf(delimiter);
  for (let parts = 0; start !== -1 && parts < PARTS_MAX; parts++) {
    const beginning = bytes.toString('utf8', start, start + PART_BYTES_MAX);
    const [headers = '', content = ''] = beginning.split('\r\n\r\n');
    if (NAMES_MODEL.test(headers)) return content.split('\r\n')[0];
    start = bytes.indexOf(delimiter, start + delimiter.length);
  }
  return undefined;
}
