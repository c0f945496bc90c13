CREATE TABLE "proglog_outbox" (
  topic      text NOT NULL,
  key        text,
  value      text NOT NULL, -- or bytea
  headers    jsonb,         -- an object whose values are strings
  not_before timestamptz,   -- when workers may receive the job
  -- The application does not set the remaining columns.
  id         bigint GENERATED ALWAYS AS IDENTITY,
  record_id  uuid NOT NULL DEFAULT gen_random_uuid(),
  held       boolean NOT NULL DEFAULT false,
  error      text,
  PRIMARY KEY (held, id)
) WITH (vacuum_truncate = false);
CREATE INDEX ON "proglog_outbox" (
  (coalesce(hashtextextended(topic || '/' || nullif(key, ''), 0), id)), id
) WHERE held;
-- An ORM may write a constant, which would make new rows look like old ones.
CREATE OR REPLACE FUNCTION "proglog_outbox_record_id"() RETURNS trigger
  AS 'BEGIN NEW.record_id := gen_random_uuid(); RETURN NEW; END'
  LANGUAGE plpgsql;
CREATE TRIGGER set_record_id BEFORE INSERT ON "proglog_outbox"
  FOR EACH ROW EXECUTE FUNCTION "proglog_outbox_record_id"();
