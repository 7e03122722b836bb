/** Migration 10: the positions by which the nodes recognise their archive, and how far it has got. */
import { GROUP_COUNT } from '../../src/base/constants.ts';
import { grantToWriters } from '../facts/schema.ts';

export const POSITIONS_SCHEMA = `
SET LOCAL lock_timeout = '2s';
ALTER TABLE fastpaca_archive ADD run text, ADD step bigint, ADD moved_by text,
  ADD adopted_by text, ADD loss_handled_at timestamptz;
COMMENT ON COLUMN fastpaca_archive.step IS 'With run, the position of the cluster. It moves every few seconds';
COMMENT ON COLUMN fastpaca_archive.moved_by IS 'The cluster that wrote the position';
COMMENT ON COLUMN fastpaca_archive.adopted_by IS 'The run that has adopted the archive, until the nodes take that up';
COMMENT ON COLUMN fastpaca_archive.loss_handled_at IS 'The last loss_accepted_at that the nodes have taken up';
UPDATE fastpaca_archive a SET loss_handled_at = loss_accepted_at
WHERE (SELECT count(*) FROM fastpaca_repairs r WHERE r.loss_accepted_at = a.loss_accepted_at) = ${GROUP_COUNT};

CREATE TABLE fastpaca_positions (
  term bigint NOT NULL DEFAULT 0,
  count bigint NOT NULL DEFAULT 0,
  raft_group integer PRIMARY KEY,
  repair text CHECK (repair IN ('rewrite', 'acceptance', 'adoption'))
) WITH (fillfactor = 40);
INSERT INTO fastpaca_positions (raft_group) SELECT generate_series(0, ${GROUP_COUNT - 1});
COMMENT ON TABLE fastpaca_positions IS 'The last write of each Raft group. Never change a row';
${grantToWriters('fastpaca_positions')}`;
