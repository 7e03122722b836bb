/**
 * The providers' limits for the files of one request. They follow Anthropic's page "Vision", OpenAI's
 * "Images and vision", Google's "File input methods", Bedrock's "Message", and reported refusals.
 */

/** Sizes are those of the base64. */
export interface FileLimits {
  /** Of all files. It leaves space for the text of the request. */
  readonly bytes: number;
  readonly images: number;
  readonly imageBytes: number;
  /** Their number, and the size of one. */
  readonly documents?: { readonly count: number; readonly bytes: number };
  /** `max`: of an image's longest side. With a side above `many`, a request may have `images`. */
  readonly pixels?: { readonly max: number; readonly many: number; readonly images: number };
}

/** A request may have 32 MB. */
export const ANTHROPIC_FILES: FileLimits = {
  bytes: 28_000_000,
  images: 100,
  imageBytes: 10 * 1024 * 1024,
  pixels: { max: 8000, many: 2000, images: 20 },
};

/** The files of a request may have 50 MB, by a measure that can exceed their base64. */
export const OPENAI_FILES: FileLimits = {
  bytes: 45_000_000,
  images: 1500,
  imageBytes: (20 * 1024 * 1024 * 4) / 3,
};

/** A request may have 100 MB. */
export const GEMINI_FILES: FileLimits = { bytes: 90_000_000, images: 3000, imageBytes: 90_000_000 };

/** A request to Claude may have 20 MB, an image 3.75 MB and a document 4.5 MB before encoding. */
export const BEDROCK_FILES: FileLimits = {
  bytes: 18_000_000,
  images: 20,
  imageBytes: 5_000_000,
  documents: { count: 5, bytes: 6_000_000 },
  pixels: { max: 8000, many: 8000, images: 20 },
};
