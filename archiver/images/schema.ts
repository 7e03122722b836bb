/** Migration 9: the images of cold contexts. They repeat `messages`, so that nothing done in SQL can break them. */
import { grantToWriters } from '../facts/schema.ts';

export const IMAGES_SCHEMA = `
CREATE TABLE fastpaca_images (
  image bigint NOT NULL,
  incarnation bigint NOT NULL,
  version bigint NOT NULL,
  outdated_at timestamptz,
  context_id text COLLATE "C" NOT NULL,
  cluster_id text,
  manifest bytea,
  PRIMARY KEY (context_id, image)
);
ALTER TABLE fastpaca_images ALTER manifest SET STATISTICS 0;
CREATE INDEX fastpaca_images_outdated ON fastpaca_images (context_id, image) WHERE outdated_at IS NOT NULL;
COMMENT ON TABLE fastpaca_images IS 'Cold contexts. The nodes have no other copy: never change or delete a row';
COMMENT ON COLUMN fastpaca_images.cluster_id IS 'The cluster that made it. NULL if it comes from a backup';
COMMENT ON COLUMN fastpaca_images.manifest IS 'NULL until all pages are stored';
COMMENT ON COLUMN fastpaca_images.outdated_at IS 'When a later image of the context was begun';

CREATE TABLE fastpaca_image_pages (
  image bigint NOT NULL,
  page integer NOT NULL,
  context_id text COLLATE "C" NOT NULL,
  bytes bytea NOT NULL,
  PRIMARY KEY (context_id, image, page),
  FOREIGN KEY (context_id, image) REFERENCES fastpaca_images ON DELETE CASCADE
);
ALTER TABLE fastpaca_image_pages ALTER bytes SET STATISTICS 0, ALTER bytes SET STORAGE EXTERNAL;

CREATE TABLE fastpaca_image_marks (
  image bigint NOT NULL,
  seq bigint NOT NULL,
  context_id text COLLATE "C" NOT NULL,
  mark text COLLATE "C" NOT NULL,
  FOREIGN KEY (context_id, image) REFERENCES fastpaca_images ON DELETE CASCADE
);
ALTER TABLE fastpaca_image_marks ALTER mark SET STATISTICS 0, REPLICA IDENTITY FULL;
CREATE INDEX fastpaca_image_marks_image ON fastpaca_image_marks (context_id, image);
CREATE INDEX fastpaca_image_marks_mark ON fastpaca_image_marks (mark, image);
COMMENT ON TABLE fastpaca_image_marks IS 'Digests of answers, by which the gateway finds a cold conversation';

CREATE TABLE fastpaca_newest_images (
  raft_group integer PRIMARY KEY,
  image bigint NOT NULL
);
COMMENT ON TABLE fastpaca_newest_images IS 'The nodes keep the same numbers, and so notice an archive that was rolled back';

ALTER TABLE contexts ADD erased_image bigint;
COMMENT ON COLUMN contexts.erased_image IS 'An erasure has deleted the images up to this one. Late writes of them are refused';

ALTER TABLE fastpaca_archive ADD loss_accepted_at timestamptz;
COMMENT ON COLUMN fastpaca_archive.loss_accepted_at IS 'An operator has given up what the archive lost before this time';

CREATE TABLE fastpaca_repairs (
  raft_group integer PRIMARY KEY,
  loss_accepted_at timestamptz NOT NULL
);
COMMENT ON TABLE fastpaca_repairs IS 'The last loss after which each group has completed its repair';

CREATE TABLE fastpaca_reindex (
  only_row boolean PRIMARY KEY DEFAULT true CHECK (only_row),
  requested_by xid8 NOT NULL DEFAULT pg_current_xact_id()
);
COMMENT ON TABLE fastpaca_reindex IS 'Has a row while the index of words awaits its rebuild after an erasure';
${grantToWriters('fastpaca_images, fastpaca_image_pages, fastpaca_image_marks, fastpaca_newest_images, fastpaca_repairs, fastpaca_reindex')}`;
