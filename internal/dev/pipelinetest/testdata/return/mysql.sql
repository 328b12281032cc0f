CREATE TABLE versions (version int PRIMARY KEY);
CREATE TABLE users (id int AUTO_INCREMENT PRIMARY KEY, email varchar(20) NOT NULL UNIQUE, fax text,
  nick varchar(9) NOT NULL DEFAULT 'n' COMMENT 'short', mood enum('low','high') NOT NULL DEFAULT 'low');
CREATE TABLE swap (id int PRIMARY KEY, a int UNIQUE); INSERT INTO swap VALUES (1, 2);
CREATE TABLE legacy (id int PRIMARY KEY);
CREATE TABLE posts (id int AUTO_INCREMENT PRIMARY KEY, author int, old int, n int, twice int AS (n * 2) STORED,
  next int AS (n + 1) VIRTUAL, less int AS (n - 1) STORED, CONSTRAINT fits CHECK (n < 10),
  CONSTRAINT of_user FOREIGN KEY (author) REFERENCES users (id),
  CONSTRAINT of_legacy FOREIGN KEY (old) REFERENCES legacy (id));
CREATE TABLE tags (id int AUTO_INCREMENT PRIMARY KEY, v varchar(9), w int, KEY (v), KEY (w)) CHARSET=latin1;
CREATE TABLE hits (id int PRIMARY KEY) PARTITION BY RANGE (id) (PARTITION p VALUES LESS THAN (10));
CREATE VIEW people AS SELECT id, fax FROM users;
INSERT INTO users (email) VALUES ('a'); INSERT INTO posts (author, n) VALUES (1, 1), (1, 2);
INSERT INTO tags (v) VALUES ('x'); INSERT INTO hits VALUES (1); INSERT INTO versions VALUES (1)
-- next
ALTER TABLE users DROP INDEX email, MODIFY nick varchar(9) DEFAULT 'n' COMMENT 'short',
  MODIFY mood enum('low','high','calm') NOT NULL DEFAULT 'low';
ALTER TABLE posts DROP CONSTRAINT fits; ALTER TABLE posts MODIFY twice int;
ALTER TABLE posts MODIFY next int AS (n + 2) VIRTUAL; ALTER TABLE posts MODIFY less int AS (n - 2) STORED;
ALTER TABLE hits REORGANIZE PARTITION p INTO (PARTITION p VALUES LESS THAN (20))
-- next
INSERT INTO users (email, mood, nick) VALUES ('a', 'calm', NULL); UPDATE posts SET n=50, twice=7 WHERE id=1;
INSERT INTO hits VALUES (15)
-- next
ALTER TABLE users ADD login varchar(9) AFTER id; UPDATE users SET login=CONCAT('u', id);
ALTER TABLE users MODIFY login varchar(9) NOT NULL, ADD UNIQUE (login);
ALTER TABLE users DROP fax; ALTER TABLE users RENAME COLUMN nick TO name;
ALTER TABLE posts DROP FOREIGN KEY of_user, DROP FOREIGN KEY of_legacy; ALTER TABLE posts DROP old; DROP TABLE legacy;
ALTER TABLE users MODIFY id bigint AUTO_INCREMENT; ALTER TABLE posts MODIFY author bigint;
ALTER TABLE posts ADD CONSTRAINT of_user FOREIGN KEY (author) REFERENCES users (id), ADD CONSTRAINT sane CHECK (n < 99);
CREATE OR REPLACE VIEW people AS SELECT id, name FROM users;
ALTER TABLE tags CONVERT TO CHARACTER SET utf8mb4, DROP INDEX w, ADD at datetime(3) DEFAULT '2020-01-01';
RENAME TABLE tags TO labels;
CREATE TABLE likes (id int unsigned AUTO_INCREMENT PRIMARY KEY, plus int AS (post + 1) VIRTUAL, post int NOT NULL,
  doc json, code char(3) NOT NULL DEFAULT '', liked bool, KEY (code(2)), FOREIGN KEY (post) REFERENCES posts (id))
  COLLATE utf8mb4_unicode_ci COMMENT 'why?';
INSERT INTO likes (post, doc) VALUES (1, '{}');
CREATE TABLE swap_new (id int PRIMARY KEY, b int NOT NULL); INSERT INTO swap_new SELECT id, a FROM swap;
DROP TABLE swap; ALTER TABLE swap_new RENAME TO swap;
INSERT INTO versions VALUES (2)
-- next
INSERT INTO likes (post) VALUES (1); INSERT INTO labels (v) VALUES ('😀')
