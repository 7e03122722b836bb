/**
 * One factor for the pauses with which background jobs wait for their next pass, so that tests need
 * not sit them out. It is 1 unless lifecycle.ts finds TEST_INTERVAL_SCALE. Timeouts never scale.
 */
let scale = 1;

/** Takes a number above 0 and below 1, and ignores any other text. */
export function setIntervalScale(text: string | undefined): void {
  const given = Number(text);
  scale = given > 0 && given < 1 ? given : 1;
}

export function scaled(ms: number): number {
  return ms * scale;
}
