package pipelinetest

import "testing"

// MariaDB stops running a cascade when its parent loses the index that the foreign key uses.
func TestCascadeWithoutParentIndex(t *testing.T) {
	t.Parallel()
	source := sourceServer(t, "mariadb")(t)
	tg, n := newTarget(t, "postgres", source), startNode(t)
	execute(t, source.db, `CREATE TABLE orders (id int PRIMARY KEY, part int NOT NULL);
		CREATE TABLE items (id int PRIMARY KEY, o int, FOREIGN KEY (o) REFERENCES orders (id) ON DELETE CASCADE);
		INSERT INTO orders VALUES (1, 1), (2, 2); INSERT INTO items VALUES (1, 1), (2, 2);
		ALTER TABLE orders DROP PRIMARY KEY, ADD PRIMARY KEY (part, id)`)
	output(t, n.pipeline("create", "shop", "--from", source.url(), "--to", tg.url, "--wait"))
	n.requireEqual("shop", source, tg)
	execute(t, source.db, "DELETE FROM orders WHERE id = 1")
	n.requireEqual("shop", source, tg)
}
