/** Counts and sizes as the command line and the console show them. */

/** Made at its first use, because that takes 35 ms. */
let format: Intl.NumberFormat | undefined;

export function numberOf(value: number): string {
  format ??= new Intl.NumberFormat('en');
  return format.format(value);
}

export function counted(count: number, noun: string): string {
  return `${numberOf(count)} ${noun}${count === 1 ? '' : 's'}`;
}

/** 1536 is 1.5 KiB. */
export function bytesOf(bytes: number): string {
  const power = Math.min(5, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  const value = bytes / 1024 ** power;
  const unit = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'][power];
  return `${value.toFixed(value < 10 && power > 0 ? 1 : 0)} ${unit}`;
}
