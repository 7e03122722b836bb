/** Trajectories in the Agent Trajectory Interchange Format, which are mapped rows with a fixed map. */
import { isText, listIn, objectIn } from './fields.ts';
import type { FieldMap, Format } from './format.ts';
import { MappedRows } from './mapped.ts';

const MAP: FieldMap = {
  messages: 'steps',
  role: 'source',
  text: 'message',
  results: 'observation.results',
};

export const ATIF: Format = {
  name: 'ATIF',
  recognises: ({ schema_version: version, steps }) =>
    isText(version) && version.startsWith('ATIF') && Array.isArray(steps),
  read(record, reading) {
    const role = new Map([['agent', 'assistant'], ...(reading.options.role ?? [])]);
    const { model_name: model } = objectIn(record['agent']);
    const steps = listIn(record['steps'])
      .map(objectIn)
      .map((step) =>
        step['source'] === 'agent' ? { ...step, model_name: step['model_name'] ?? model } : step,
      );
    const options = { ...reading.options, role };
    return new MappedRows(MAP).read({ ...record, steps }, { ...reading, options });
  },
};
