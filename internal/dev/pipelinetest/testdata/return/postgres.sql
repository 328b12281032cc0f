CREATE TYPE mood AS ENUM ('low', 'high');
CREATE TYPE size AS ENUM ('s', 'm', 'l');
CREATE DOMAIN score AS int NOT NULL CONSTRAINT below_ten CHECK (VALUE < 10);
CREATE FUNCTION fits(n int) RETURNS boolean IMMUTABLE LANGUAGE sql AS 'SELECT n < 10';
CREATE TABLE versions (version int PRIMARY KEY);
CREATE TABLE users (id serial PRIMARY KEY, email varchar(20) NOT NULL UNIQUE, nick text NOT NULL, fax text,
  mood mood DEFAULT 'low', size size DEFAULT 'l', seen timestamp(0), score score DEFAULT 1);
CREATE TABLE swap (id int PRIMARY KEY, a int UNIQUE); INSERT INTO swap VALUES (1, 2);
CREATE TABLE legacy (id int PRIMARY KEY);
CREATE TABLE posts (id serial PRIMARY KEY, author int REFERENCES users, old int REFERENCES legacy, n int CHECK (fits(n)),
  state varchar(9) CHECK (state IN ('a', 'b')), twice int GENERATED ALWAYS AS (n * 2) STORED);
CREATE TABLE tags (id serial PRIMARY KEY, v text, w text);
CREATE INDEX tags_v ON tags (v); CREATE INDEX tags_w ON tags (w);
CREATE TABLE hits (id int PRIMARY KEY) PARTITION BY RANGE (id);
CREATE TABLE hits_1 PARTITION OF hits FOR VALUES FROM (0) TO (10);
CREATE VIEW people AS SELECT id, fax, size FROM users;
CREATE VIEW people_ids AS SELECT id FROM people;
INSERT INTO users (email, nick) VALUES ('a', 'a'); INSERT INTO posts (author, n) VALUES (1, 1);
INSERT INTO tags (v) VALUES ('x'); INSERT INTO hits VALUES (1); INSERT INTO versions VALUES (1)
-- next
ALTER TYPE mood ADD VALUE 'calm' BEFORE 'high';
CREATE OR REPLACE FUNCTION fits(n int) RETURNS boolean IMMUTABLE LANGUAGE sql AS 'SELECT n < 100';
ALTER DOMAIN score DROP CONSTRAINT below_ten;
ALTER TABLE users DROP CONSTRAINT users_email_key, ALTER nick DROP NOT NULL;
ALTER TABLE posts ALTER twice DROP EXPRESSION;
ALTER TABLE hits DETACH PARTITION hits_1; ALTER TABLE hits ATTACH PARTITION hits_1 FOR VALUES FROM (0) TO (20)
-- next
INSERT INTO users (email, mood, score) VALUES ('a', 'calm', 50); UPDATE posts SET n=50, twice=7;
INSERT INTO hits VALUES (15)
-- next
DROP VIEW people CASCADE;
ALTER TABLE users DROP fax, ALTER id TYPE bigint, ADD login text, ADD later mood NOT NULL DEFAULT 'high';
ALTER SEQUENCE users_id_seq AS bigint;
UPDATE users SET login='u'||id, size='m';
ALTER TABLE users ALTER login SET NOT NULL, ADD UNIQUE (login);
ALTER TABLE users RENAME nick TO name;
ALTER TYPE size RENAME TO size_old; CREATE TYPE size AS ENUM ('s', 'm');
ALTER TABLE users ALTER size DROP DEFAULT, ALTER size TYPE size USING size::text::size, ALTER size SET DEFAULT 's';
DROP TYPE size_old;
CREATE VIEW people AS SELECT id, size FROM users; CREATE VIEW people_ids AS SELECT id FROM people;
DROP TABLE legacy CASCADE;
ALTER TABLE posts DROP CONSTRAINT posts_state_check, ADD CHECK (state <> 'z'); UPDATE posts SET state='c';
ALTER TABLE tags RENAME TO labels; ALTER INDEX tags_pkey RENAME TO labels_pkey; DROP INDEX tags_w;
ALTER SEQUENCE tags_id_seq RENAME TO labels_id_seq;
CREATE SCHEMA extra; CREATE TYPE extra.kind AS ENUM ('it''s');
CREATE TABLE extra."Likes" (id int GENERATED ALWAYS AS IDENTITY CONSTRAINT pk PRIMARY KEY, n serial,
  plus int GENERATED ALWAYS AS (n + 1) STORED, post int NOT NULL REFERENCES posts ON DELETE CASCADE,
  kinds extra.kind[], code char(3) COLLATE "C") WITH (fillfactor=80);
CREATE INDEX ON extra."Likes" (lower(code)) WHERE n > 0; COMMENT ON COLUMN extra."Likes".n IS 'why?';
INSERT INTO extra."Likes" (post, kinds, code) VALUES (1, '{it''s}', 'a');
CREATE TABLE logs (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE logs_rest PARTITION OF logs DEFAULT;
INSERT INTO logs VALUES (1);
CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE TRIGGER touched BEFORE UPDATE ON posts FOR EACH ROW EXECUTE FUNCTION touch();
CREATE TABLE swap_new (id int PRIMARY KEY, b int NOT NULL); INSERT INTO swap_new SELECT id, a FROM swap;
DROP TABLE swap; ALTER TABLE swap_new RENAME TO swap;
INSERT INTO versions VALUES (2)
-- next
INSERT INTO extra."Likes" (post) VALUES (1); INSERT INTO labels (v) VALUES ('y')
