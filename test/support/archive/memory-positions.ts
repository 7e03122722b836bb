/** The archive's view of a cluster of one node, in memory. Commands are applied by the real code. */
import assert from 'node:assert/strict';
import type { ArchiveNode } from '../../../archiver/backlog.ts';
import type { ArchiveCluster } from '../../../archiver/positions/ports.ts';
import { applyToRecord, type ArchiveRecord } from '../../../archiver/positions/record.ts';
import { GROUP_COUNT } from '../../../src/base/constants.ts';
import { groupOf } from '../../../src/base/context-id.ts';
import { decodeCommand } from '../../../src/contexts/index.ts';
import { policyText, renderMessage } from '../../../src/queries/index.ts';
import { MemoryRows } from '../contexts-fixture.ts';
import type { MeshNode } from '../mesh.ts';

const COMMON = {
  groupOf,
  hosts: () => true,
  catchUp: async () => true,
  prices: async () => ({ usdOf: () => null }),
  renderMessage,
  renderPolicy: policyText,
  tailKeep: 2,
  trimmed: { inc: () => undefined },
};

export function memoryCluster(now: () => number = Date.now): ArchiveCluster {
  let record: ArchiveRecord | null = null;
  return {
    record: () => record,
    catchUp: async () => true,
    propose: async (command) => {
      const before = record;
      record = applyToRecord(before, command);
      return record !== before;
    },
    askMembers: () => [],
    askAcked: () => [],
    hasArchivedContexts: async () => false,
    now,
  };
}

/** Leads all groups in term 1. They have positions and journals, but no contexts. */
export function memoryNode(): ArchiveNode {
  const groups = Array.from({ length: GROUP_COUNT }, () => new MemoryRows());
  const groupRows = (group: number): MemoryRows => groups[group] ?? assert.fail();
  const none = async () => [];
  return {
    ...COMMON,
    storage: { listed: none, contexts: none, rows: none, stats: () => ({ level0Files: 0 }) },
    groups: () => [...groups.keys()],
    leads: () => true,
    termLed: () => 1,
    groupRows,
    rowsOf: (context) => groupRows(groupOf(context)),
    propose: async (group, bytes) => {
      groupRows(group).run(decodeCommand(bytes) ?? assert.fail(), Date.now());
      return true;
    },
  };
}

/** The groups of a node of a mesh, which may start later or be replaced. */
export function meshNode(node: () => MeshNode): ArchiveNode {
  return {
    ...COMMON,
    storage: {
      listed: (...args) => node().storage.listed(...args),
      contexts: (...args) => node().storage.contexts(...args),
      rows: (...args) => node().storage.rows(...args),
      stats: () => ({ level0Files: 0 }),
    },
    groups: () => node().host.groups(),
    leads: (group) => node().host.isLeader(group),
    termLed: (group) => node().host.termLed(group),
    groupRows: (group) => node().machine.rows(group),
    rowsOf: (context) => node().machine.rowsOf(context),
    propose: (group, command) => node().router.proposeLed(group, command),
  };
}
