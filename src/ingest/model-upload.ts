/** A form with files for a model, such as audio to transcribe. It goes to the upstream as it came. */
import { MIMEType } from 'node:util';
import type { JsonObject } from '../base/json.ts';
import { invalid } from '../base/validation.ts';
import { ModelBody, type OnWait } from './model-body.ts';

/** A field is looked for in so many parts, and in so many bytes of each. */
const PARTS_MAX = 100;
const PART_BYTES_MAX = 1024;
const FIELD_NAME = /^content-disposition: *form-data; *name=("?)(\w+)\1 *$/im;

export class ModelUpload extends ModelBody {
  readonly type: string;
  /** Only `model`, and `n`, the number of images. */
  readonly fields: JsonObject;
  readonly size: number;
  #bytes: Buffer;

  /** Throws ApiError unless `type` has a boundary. */
  constructor(bytes: Buffer, type: string, onWait: OnWait) {
    super(onWait);
    const boundary = new MIMEType(type).params.get('boundary');
    if (!boundary) {
      throw invalid('Content-Type', 'Content-Type: multipart/form-data needs its boundary.');
    }
    this.type = type;
    const given = fieldsIn(bytes, `--${boundary}\r\n`);
    this.fields = { model: given.get('model'), n: given.get('n') };
    this.size = bytes.length;
    this.#bytes = bytes;
  }

  /** A body counts as sent when its last piece is read, so that one is small. */
  protected pieces(): Buffer[] {
    return [this.#bytes.subarray(0, -1), this.#bytes.subarray(-1)];
  }

  protected compact(): number {
    return this.#bytes.length;
  }

  protected free(): void {
    this.#bytes = Buffer.alloc(0);
  }
}

/** The first line of each field that is no file. A parser of forms would copy every file. */
function fieldsIn(bytes: Buffer, delimiter: string): Map<string, string> {
  const fields = new Map<string, string>();
  let start = bytes.indexOf(delimiter);
  for (let parts = 0; start !== -1 && parts < PARTS_MAX; parts++) {
    const beginning = bytes.toString('utf8', start, start + PART_BYTES_MAX);
    const [headers = '', content = ''] = beginning.split('\r\n\r\n');
    const name = FIELD_NAME.exec(headers)?.[2];
    if (name !== undefined) fields.getOrInsert(name, content.split('\r\n')[0] ?? '');
    start = bytes.indexOf(delimiter, start + delimiter.length);
  }
  return fields;
}
