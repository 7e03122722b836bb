/** Errors of real servers about a request's contents. `URL` stands for a file's address. */
export interface Words {
  readonly status: number;
  readonly message: string;
  readonly code?: string;
}

const invalid = (message: string, code?: string): Words => ({
  status: 400,
  message,
  ...(code && { code }),
});

export const OF_FILE: readonly Words[] = [
  invalid('Error while downloading URL.', 'invalid_image_url'),
  invalid('Could not process image'),
  invalid('Invalid PNG image.'),
  invalid('Base64 string of provided image cannot be decoded.'),
  invalid('Downloaded response does not contain a valid JPG, PNG, WebP, or ICO image.'),
  invalid('unsupported content[].type'),
  invalid('Unable to download the file. Please verify the URL and try again.'),
  invalid(
    'messages.2.content.1.image.source.base64.data: At least one of the image dimensions exceed max allowed size: 8000 pixels',
  ),
  { status: 500, message: "403, message='Forbidden', url='URL'" },
];

export const OF_FILTER: readonly Words[] = [
  invalid(
    "The response was filtered due to the prompt triggering Azure OpenAI's content management policy.",
    'content_filter',
  ),
  invalid(
    "Invalid prompt: we've limited access to this content for safety reasons.",
    'invalid_prompt',
  ),
  invalid('Content Exists Risk'),
  invalid(
    '<400> InternalError.Algo.DataInspectionFailed: Input text data may contain inappropriate content.',
    'data_inspection_failed',
  ),
  {
    status: 403,
    message: 'Content violates usage guidelines. Failed check: SAFETY_CHECK_TYPE_BIO',
  },
];

export const OF_ANY_IMAGE: readonly Words[] = [
  { status: 404, message: 'No endpoints found that support image input' },
  invalid(
    'Failed to deserialize the JSON body into the target type: messages[0]: unknown variant `image_url`, expected `text`',
  ),
  invalid('Unsupported content part type for text-only server: image_url'),
  {
    status: 500,
    message: 'image input is not supported - hint: you may need to provide the mmproj',
  },
];

export const NOT_UNDERSTOOD: readonly Words[] = [
  invalid('Something about this request is wrong.'),
  invalid("Invalid schema for function 'load_image': 'file' is not of type 'object'."),
  invalid('Output blocked by content filtering policy'),
  invalid('Invalid file_search tool'),
  invalid('Animated GIF images are not supported'),
  invalid("Expecting ',' delimiter: line 1 column 54 (char 53)"),
  { status: 500, message: 'error loading model: invalid file magic' },
  { status: 503, message: 'Failed to process image, try again later' },
  invalid('Violated guardrail policy'),
  { status: 429, message: 'Rate limit reached: too many images per minute.' },
  { status: 500, message: 'The server had an error while processing your request.' },
];
