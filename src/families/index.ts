/**
 * Erasures by id that cover a chat's family: its first context, and the copies that the gateway has
 * made of it. It finds the members by the catalog, and erases in each through the service.
 */
export { FamilyEraser } from './family-eraser.ts';
export type { Extent } from './members.ts';
