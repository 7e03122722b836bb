/** Constants of the later version. */
export * from '../../../src/base/constants.ts';
export const WIRE_FORMAT = 2;
